apiVersion: v2
name: refrain
description: A self-hosted opt-out authority
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.27.0-0"
