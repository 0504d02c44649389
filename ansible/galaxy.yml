namespace: standfast
name: ha
version: 0.4.0
description: Set up and manage Standfast high-availability clusters
readme: README.md
authors: [The Standfast maintainers]
license: [Apache-2.0]
tags: [cluster, linux, system]
