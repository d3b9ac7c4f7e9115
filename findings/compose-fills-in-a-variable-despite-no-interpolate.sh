#!/usr/bin/env bash
# A compose file includes another one. Services name the variable WORD without a value, and each folder has a .env with a value for it.
# Guess:  `config --no-interpolate --no-env-resolution` leaves WORD without a value in all services.
# Seen:   Docker Compose 5.5.1 does so in the main file, and for the form of a map. A list in the included file gets the value from its .env.
# So:     Instar refuses a compose file with `include` (packages/images/src/compose-tool.ts).
# Needs:  micromamba.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
micromamba create --quiet --yes --prefix "$PWD/conda" --channel conda-forge docker-compose=5.5.1 > /dev/null
mkdir sub
echo WORD=main > .env
echo WORD=included > sub/.env
echo 'services: { b-list: { image: x, environment: [WORD] }, c-map: { image: x, environment: { WORD: } } }' > sub/compose.yaml
echo '{ include: [sub/compose.yaml], services: { a-main: { image: x, environment: [WORD] } } }' > compose.yaml
env -i conda/bin/docker-compose --project-name x --env-file /dev/null config --no-interpolate --no-env-resolution --no-normalize |
  grep -o 'WORD.*' | tee seen.txt
diff seen.txt - <<< $'WORD\nWORD=included\nWORD: null'
