apiVersion: v2
name: levada
description: A cluster of Levada, a durable log for HTTP, WebSocket and Kafka clients
version: 0.5.0
appVersion: 0.5.0
