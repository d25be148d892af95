//! The way out for a model whose weights are in a format that is not read.

use super::client::{Failure, Repository};
use super::name::Name;
use super::snapshot::Snapshot;
use serde_json::Value;
use std::time::Duration;

/// The pull requests of the hub's conversion bot. Anybody may use that title, so transformers checks the author too.
const CONVERSION_TITLE: &str = "Adding `safetensors` variant of this model";
const CONVERSION_BOT: &str = "SFconvertbot";
/// The search only improves a message, so it gives up early.
const SEARCH_TIME: Duration = Duration::from_secs(20);
const MAX_PAGES: u32 = 10;

/// The weights that `from_pretrained` of transformers loads if there are no safetensors.
const PICKLED: [&str; 2] = ["pytorch_model.bin", "pytorch_model.bin.index.json"];

pub(super) const OPEN_CLIP: &str = "it is an open_clip checkpoint, and those are not read; give a CLIP or SigLIP in \
                                    the layout of transformers, such as google/siglip-base-patch16-224";

/// Whether the repository has open_clip's files. Some have those of transformers as well.
pub(super) fn has_open_clip_files(snapshot: &Snapshot<'_>) -> bool {
    snapshot.files().iter().any(|file| file.starts_with("open_clip_"))
}

/// What to do about a repository without safetensors. The hub is asked for a conversion unless `repository` is `None`.
pub(super) async fn explain_weights(
    snapshot: &Snapshot<'_>,
    repository: Option<&Repository<'_>>,
    name: &Name,
) -> String {
    if !snapshot.files().iter().any(|file| PICKLED.contains(&file.as_str())) {
        return match has_open_clip_files(snapshot) {
            true => OPEN_CLIP.to_owned(),
            false => {
                "the repository has neither model.safetensors nor a usable model.safetensors.index.json; only whole \
                      models in safetensors format are read"
                    .to_owned()
            }
        };
    }
    let id = name.id();
    let problem = "its weights are in pytorch_model.bin, and only safetensors are read";
    if let Some(repository) = repository
        && let Ok(Ok(Some(number))) =
            tokio::time::timeout(SEARCH_TIME, find_conversion(repository, snapshot.commit())).await
    {
        return format!("{problem}; the hub's bot has converted them in a pull request, so give {id}@refs/pr/{number}");
    }
    format!(
        "{problem}; if the model's Community tab has a pull request N that adds them, give {id}@refs/pr/N. Otherwise \
         save the model and its processor in Python with from_pretrained(\"{id}\").save_pretrained(DIR), and give DIR"
    )
}

/// The number of the bot's open pull request that adds safetensors to `commit`. One for an earlier commit may hold
/// other weights.
async fn find_conversion(repository: &Repository<'_>, commit: &str) -> Result<Option<u64>, Failure> {
    let mut listed = 0;
    for page in 0..MAX_PAGES {
        let query = format!("type=pull_request&status=open&author={CONVERSION_BOT}&p={page}");
        let reply = repository.json(&["discussions"], &query).await?;
        let discussions = reply["discussions"].as_array().map(Vec::as_slice).unwrap_or_default();
        for number in discussions.iter().filter_map(conversion_number) {
            // The newest commit comes first, and its parent second.
            let commits = repository.json(&["commits", &format!("refs/pr/{number}")], "").await?;
            if commits[1]["id"] == commit {
                return Ok(Some(number));
            }
        }
        listed += discussions.len() as u64;
        if discussions.is_empty() || listed >= reply["count"].as_u64().unwrap_or(0) {
            break;
        }
    }
    Ok(None)
}

/// The number of a discussion that is an open conversion by the bot. A mirror may ignore the query's filters.
fn conversion_number(discussion: &Value) -> Option<u64> {
    let is_conversion = discussion["title"] == CONVERSION_TITLE && discussion["author"]["name"] == CONVERSION_BOT;
    let is_open = discussion["isPullRequest"] == true && discussion["status"] == "open";
    discussion["num"].as_u64().filter(|_| is_conversion && is_open)
}
