#!/usr/bin/env bash
# Gitea runs behind a proxy. Its settings have an explicit ROOT_URL and HTTP_PORT = 80, and it is started with `--port`.
# Guess:  the option changes only the port on which Gitea listens, or at most the port in ROOT_URL.
# Seen:   Gitea 1.25.5 replaces the first "80" anywhere in ROOT_URL, even in the host name: git80.example.org becomes git38471.example.org.
# So:     with `--port {port}`, HTTP_PORT must be a number that does not occur in ROOT_URL (docs/start/gitea.md).
# Needs:  micromamba, git, curl, and the free port 38471.
set -euo pipefail
cd "$(mktemp -d)"
trap 'kill $(jobs -p); wait; rm -rf "$PWD"' EXIT
micromamba create --quiet --yes --no-deps --prefix "$PWD/conda" --channel conda-forge gitea=1.25.5 > /dev/null
mkdir -p custom/conf
cat > custom/conf/app.ini <<'INI'
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
ROOT_URL = https://git80.example.org/
HTTP_ADDR = 127.0.0.1
HTTP_PORT = 80
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
INI
HOME=$PWD conda/bin/gitea web --work-path "$PWD" --port 38471 > log 2>&1 &
curl --silent --retry 60 --retry-delay 1 --retry-connrefused 127.0.0.1:38471/.well-known/openid-configuration |
  grep -o 'git[0-9]*\.example\.org' | sort -u | tee seen.txt
diff seen.txt - <<< git38471.example.org
