galaxy_info:
  author: The Standfast maintainers
  description: Set up and configure a Standfast cluster
  license: Apache-2.0
  min_ansible_version: "2.14"
