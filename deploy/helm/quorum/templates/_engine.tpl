{{/*
A TOML text as JSON: (dict "root" $ "text" text)
With Helm before 3.17, the object is empty. It lacks fromToml, and only `tpl` keeps it from rejecting the whole chart.
*/}}
{{- define "quorum.toml" -}}
{{- if semverCompare ">=3.17-0" .root.Capabilities.HelmVersion.Version -}}
{{ tpl "{{ fromToml .text | toJson }}" (dict "text" .text "Template" .root.Template) }}
{{- else -}}
{}
{{- end -}}
{{- end -}}

{{/* The value of a dotted key in nested tables, or nothing: (dict "tables" $config "key" "train.lora.rank") */}}
{{- define "quorum.valueAt" -}}
{{- $value := .tables -}}
{{- range splitList "." .key -}}
{{- if kindIs "map" $value }}{{ $value = get $value . }}{{ else }}{{ $value = "" }}{{ end -}}
{{- end -}}
{{- if kindIs "float64" $value }}{{ int $value }}{{ else }}{{ $value }}{{ end -}}
{{- end -}}

{{/*
A whole-number setting of the run, or 0 if it is not set: (dict "root" $ "key" "train.lora.rank")
As in the coordinator, run.settings override run.config, which overrides its recipe, and voters imply `ensemble_replay`.
*/}}
{{- define "quorum.setting" -}}
{{- $run := .root.Values.run -}}
{{- $settings := $run.settings | default dict -}}
{{- $config := include "quorum.toml" (dict "root" .root "text" $run.config) | fromJson -}}

{{- $voters := include "quorum.valueAt" (dict "tables" $config "key" "teacher.voters") -}}
{{- if hasKey $settings "teacher.voters" }}{{ $voters = get $settings "teacher.voters" }}{{ end -}}
{{- $name := get $config "recipe" | default (ternary "" "ensemble_replay" (has $voters (list "" "[]"))) -}}
{{- $text := .root.Files.Get (printf "files/recipes/%s.toml" (toString $name | replace "-" "_")) -}}
{{- $recipe := include "quorum.toml" (dict "root" .root "text" $text) | fromJson -}}

{{- if hasKey $settings .key -}}
{{ get $settings .key | int }}
{{- else -}}
{{- $ofConfig := include "quorum.valueAt" (dict "tables" $config "key" .key) -}}
{{- $ofRecipe := include "quorum.valueAt" (dict "tables" $recipe "key" .key) -}}
{{ $ofConfig | default $ofRecipe | int }}
{{- end -}}
{{- end -}}

{{/* vLLM's flags that follow from the run's settings and that workers.engine.args leaves out, as a JSON list. */}}
{{- define "quorum.engineFlags" -}}
{{- $engine := .Values.workers.engine -}}
{{- $flags := list -}}

{{- $rank := int ($engine.loraRank | default (include "quorum.setting" (dict "root" . "key" "train.lora.rank"))) -}}
{{- if gt $rank 0 -}}
{{- /* vLLM accepts powers of two from 8 up. Quorum's largest rank is 4096. */ -}}
{{- $maxRank := 8 -}}
{{- range until 9 }}{{ if lt $maxRank $rank }}{{ $maxRank = mul $maxRank 2 }}{{ end }}{{ end -}}
{{- $flags = concat $flags (list "--enable-lora" (printf "--max-lora-rank=%d" $maxRank)) -}}
{{- end -}}

{{- $pixels := dict -}}
{{- range $bound := list "min_pixels" "max_pixels" -}}
{{- with include "quorum.setting" (dict "root" $ "key" (print "data." $bound)) | int }}{{ $_ := set $pixels $bound . }}{{ end -}}
{{- end -}}
{{- if $pixels }}{{ $flags = append $flags (print "--mm-processor-kwargs=" (toJson $pixels)) }}{{ end -}}

{{- /* Flags are written with dashes or underscores, and their values follow an equals sign or, in JSON, a dot. */ -}}
{{- $given := list -}}
{{- range $engine.args }}{{ $given = append $given (regexFind "^[^=.]*" . | replace "_" "-") }}{{ end -}}
{{- $missing := list -}}
{{- range $flags }}{{ if not (has (regexFind "^[^=]*" .) $given) }}{{ $missing = append $missing . }}{{ end }}{{ end -}}
{{ toJson $missing }}
{{- end -}}
