apiVersion: v2
name: ampora
description: A control plane for fleets of telemetry agents that speak OpAMP
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.27.0-0"
keywords: [opamp, opentelemetry]
