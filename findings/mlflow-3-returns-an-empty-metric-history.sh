#!/usr/bin/env bash
# A run has three values of a metric. A caller reads their history through the REST API, without the optional `max_results`.
# Guess:  the response has all three values, because MLflow 1.26.1 returns the whole history.
# Seen:   MLflow 3.10.1 takes the missing limit for 0. It returns status 200 without values, and a token that leads to the same empty page.
# So:     the replay catches this upgrade, although no row is lost (docs/concepts/health.md#the-replay).
# Needs:  micromamba, curl, jq, and the free port 38472.
set -euo pipefail
cd "$(mktemp -d)"
trap 'kill $(jobs -p); wait; rm -rf "$PWD"' EXIT
micromamba create --quiet --yes --no-pyc --prefix "$PWD/conda" --channel conda-forge mlflow=3.10.1 python=3.12 > /dev/null
export MLFLOW_DISABLE_TELEMETRY=true MLFLOW_SERVER_ENABLE_JOB_EXECUTION=false
conda/bin/mlflow server --backend-store-uri sqlite:///mlflow.db --workers 1 --port 38472 > log 2>&1 &
api() { curl --silent --fail --retry 300 --retry-delay 1 --retry-connrefused "127.0.0.1:38472/api/2.0/mlflow/$1" "${@:2}"; }
run=$(api runs/create --json '{"experiment_id":"0"}' | jq --raw-output .run.info.run_id)
for value in 1 2 3; do
  api runs/log-metric --json "{\"run_id\":\"$run\",\"key\":\"loss\",\"value\":$value,\"timestamp\":$value}" > /dev/null
done
for limit in '&max_results=10' ''; do
  api "metrics/get-history?run_id=$run&metric_key=loss$limit" |
    jq --compact-output '[.metrics[]?.value + 0, (.next_page_token // empty | @base64d | fromjson)]'
done | tee seen.txt
diff seen.txt - <<< $'[1,2,3]\n[{"offset":0}]'
