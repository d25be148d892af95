apiVersion: v2
name: quorum
description: Label-free post-training of vision-language models, a coordinator, learner ranks and elastic rollout workers
type: application
version: 0.6.0
appVersion: "0.6.0"
# Ranks of the learner are told by the pod's index, a label since 1.28.
kubeVersion: ">=1.29.0-0"
