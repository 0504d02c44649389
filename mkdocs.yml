# The manual as a site: ./run docs. See docs/dev/decisions/manual.md.
site_name: Standfast
site_dir: build/site
use_directory_urls: false
theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another site
  navigation_depth: 2
extra_css: [dev/site.css]
markdown_extensions:
  - pymdownx.superfences # code blocks in lists
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the same anchors as on a Git host
validation:
  omitted_files: warn
  anchors: warn
not_in_nav: |
  /dev/decisions/
nav:
  - index.md
  - Start:
      - start/installation.md
      - start/first-cluster.md
      - start/diskless-cluster.md
      - start/concepts.md
      - start/production.md
  - Operate:
      - operate/clusters.md
      - operate/services.md
      - operate/placement.md
      - operate/readiness.md
      - operate/impaired-nodes.md
      - operate/clones.md
      - operate/fencing.md
      - operate/fence-recipes.md
      - operate/quorum.md
      - operate/configuration.md
      - operate/maintenance.md
      - operate/monitoring.md
      - operate/failures.md
      - operate/troubleshooting.md
      - operate/console.md
      - operate/security.md
      - operate/automation.md
  - Workloads:
      - workloads/virtual-ip.md
      - workloads/routed-networks.md
      - workloads/load-balancing.md
      - workloads/directories.md
      - workloads/web-application.md
      - workloads/servers.md
      - workloads/postgresql.md
      - workloads/postgresql-backups.md
      - workloads/postgresql-restore.md
      - workloads/ocf-agents.md
      - workloads/shared-disks.md
      - workloads/nfs.md
      - workloads/drbd.md
      - workloads/diskless.md
  - Migrate:
      - migrate/pacemaker.md
      - migrate/pcs.md
      - migrate/keepalived.md
      - migrate/patroni.md
      - migrate/upgrading.md
      - migrate/rhcs.md
  - Reference:
      - reference/guarantees.md
      - reference/platforms.md
      - reference/releases.md
      - reference/commands.md
      - reference/cluster-conf.md
      - reference/agents.md
      - reference/automatic-actions.md
      - reference/service-details.md
      - reference/fencing-details.md
      - reference/cluster-details.md
      - reference/postgresql-details.md
      - reference/readiness-checks.md
      - reference/errors.md
      - reference/metrics.md
      - reference/rest-api.md
  - Development:
      - dev/development.md
      - dev/architecture.md
      - dev/recipes.md
      - dev/decisions/index.md
      - dev/simulation.md
      - dev/explorer.md
      - dev/torture.md
      - dev/storage-lab.md
      - dev/test-coverage.md
      - dev/input-limits.md
      - dev/external-programs.md
      - dev/benchmarks.md
      - dev/everyday-tasks.md
