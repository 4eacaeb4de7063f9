//! The examples and usage lines of the help.

pub(super) const ALL: &str = "\
Examples:
  switchyard deploy shop -f manifests/
  switchyard diff shop -k overlays/prod --context east,west
  switchyard deploy -e prod --var tag=1.4.2
  switchyard list --all-contexts
  switchyard status shop
  switchyard rollback shop";

pub(super) const MANUAL: &str = "The manual is in the folder docs of Switchyard's repository.";

pub(super) const DEPLOY_USAGE: &str = "\
switchyard deploy NAME <-f PATH|-k FOLDER|--chart CHART> [OPTIONS]
       switchyard deploy [NAME] [-e ENVIRONMENT] [OPTIONS]";

pub(super) const DIFF_USAGE: &str = "\
switchyard diff NAME <-f PATH|-k FOLDER|--chart CHART> [OPTIONS]
       switchyard diff [NAME|--all] [-e ENVIRONMENT] [OPTIONS]";

pub(super) const VALIDATE: &str = "\
Examples:
  switchyard validate -f manifests/
  switchyard validate -e prod --var tag=1.4.2
  switchyard validate --chart ./chart --values prod.yaml --strict";

pub(super) const PLAN: &str = "\
Examples:
  switchyard plan -f manifests/
  switchyard plan -f manifests/ -o mermaid";

pub(super) const RENDER: &str = "\
Examples:
  switchyard render db --chart ./postgresql --values prod.yaml
  switchyard render shop -k overlays/prod --fleet fleet.yaml -o json";

pub(super) const DIFF: &str = "\
Examples:
  switchyard diff shop -f manifests/
  switchyard diff shop -k overlays/prod --prune -o markdown > diff.md
  switchyard diff shop
  switchyard diff --all --all-contexts";

pub(super) const DEPLOY: &str = "\
Examples:
  switchyard deploy shop -f manifests/ --atomic
  switchyard deploy shop -f manifests/ -n shop --create-namespace
  switchyard deploy db --chart ./postgresql --values prod.yaml --wait
  switchyard deploy shop -k prod --context east,west --prune --yes
  switchyard deploy shop -f manifests/ --fleet fleet.yaml
  switchyard deploy -e prod --var tag=1.4.2
  switchyard deploy shop --force-conflicts";

pub(super) const UNDEPLOY: &str = "\
Examples:
  switchyard undeploy shop -n shop --dry-run
  switchyard undeploy shop -f manifests/ --yes
  switchyard undeploy shop -n shop --keep-objects";

pub(super) const TEST: &str = "\
Examples:
  switchyard test db -n shop";

pub(super) const LIST: &str = "\
Examples:
  switchyard list
  switchyard list --all-contexts -l team=web";

pub(super) const STATUS: &str = "\
Examples:
  switchyard status shop --context east,west
  switchyard status shop -n staging --watch";

pub(super) const HISTORY: &str = "\
Examples:
  switchyard history shop";

pub(super) const GET: &str = "\
Examples:
  switchyard get manifests shop --revision 3
  switchyard get values db --show-secrets > values.yaml";

pub(super) const ROLLBACK: &str = "\
Examples:
  switchyard rollback shop
  switchyard rollback shop --to 3 --context east,west --prune
  switchyard rollback --to 3f2a91c0 --prune";

pub(super) const RUNS: &str = "\
Examples:
  switchyard runs shop
  switchyard runs --active --executor executor.example:7002";

pub(super) const REGISTRY_LIST: &str = "\
Examples:
  switchyard registry list --registry registry/
  switchyard registry list istio --planner localhost:7001";

pub(super) const REGISTRY_IMPORT: &str = "\
Examples:
  switchyard registry import --context east -o registry/east.json
  switchyard registry import models/ -o registry/meshery.json";

pub(super) const ROLLOUT: &str = "\
Examples:
  switchyard rollout status shop
  switchyard rollout approve shop
  switchyard rollout resume 3f2a91c0 --retry";

pub(super) const CONSOLE: &str = "\
Examples:
  switchyard console --all-contexts
  switchyard console --fleet fleet.yaml --allow-actions
  switchyard console --executor https://executor.example:7002 --token-file token";

pub(super) const SERVE: &str = "\
Examples:
  switchyard serve
  switchyard serve --console
  switchyard serve --registry registry.yaml --adapter-allow localhost:10000";

pub(super) const COMPLETION: &str = "\
Examples:
  echo 'source <(switchyard completion bash)' >> ~/.bashrc
  echo 'source <(switchyard completion zsh)' >> ~/.zshrc
  echo 'switchyard completion fish | source' >> ~/.config/fish/config.fish";
