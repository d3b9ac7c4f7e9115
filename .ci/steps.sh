# The start of both CI jobs: defines their steps, their report and the tools of the tests.
# The job sets `minutes`, its time limit.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The commands that tests need, each with its Debian package.
declare -A packages=([busybox]=busybox-static [bwrap]=bubblewrap [caddy]=caddy [cc]=gcc [chromium]=chromium [crun]=crun [curl]=curl
  [docker-registry]=docker-registry [skopeo]=skopeo [faketime]=faketime [ip]=iproute2 [mkfs.ext4]=e2fsprogs [mkfs.xfs]=xfsprogs
  [newuidmap]=uidmap [nft]=nftables [openssl]=openssl [pasta]=passt [pg_ctlcluster]=postgresql [promtool]=prometheus [python3]=python3 [strace]=strace [systemd-analyze]=systemd
  [lsof]=lsof [ps]=procps)
# A test fails if its tool is missing. Outside CI, it is skipped (test/fixtures/needs.ts).
export INSTAR_REQUIRE_TOOLS=${INSTAR_REQUIRE_TOOLS:-1}
# The output of the tests goes into a log, and Vitest would colour it.
export NO_COLOR=1

seconds_max=$((60 * ${CI_MINUTES:-$minutes}))
seconds_to_end=15 # between the signal that ends a step and the one that kills it
steps=()
failed=()
log=$(mktemp)

step() {
  local name=$1 begin=$SECONDS code=0 result=passed
  local left=$((seconds_max - seconds_to_end - begin))
  shift
  echo "--- $name: $*"
  if [ "$left" -gt 0 ]; then
    timeout --kill-after="$seconds_to_end" "$left" "$@" &
    # `timeout` has a process group of its own, which Ctrl-C does not reach.
    trap stop INT TERM HUP
    wait $! || code=$?
    case $code in
      0) ;;
      124 | 137) result="stopped: the job has used its $seconds_max s" ;;
      *) result="failed ($code)" ;;
    esac
  else
    code=124 result="not started: the job has used its $seconds_max s"
  fi
  [ "$code" = 0 ] || failed+=("$name")
  steps+=("$(printf '%-10s %4d s  %s' "$name" $((SECONDS - begin)) "$result")")
  echo "--- $name: $result after $((SECONDS - begin)) s"
  return "$code"
}

# Ends the running steps, and then the job.
stop() {
  local running
  mapfile -t running < <(jobs -pr)
  [ ${#running[@]} = 0 ] || { kill "${running[@]}"; wait "${running[@]}"; } || true
  failed+=(interrupted)
  exit 130
}

# Runs a step whose failed tests the report repeats. The job continues after a failure.
tests() {
  step "$@" > >(tee --ignore-interrupts -a "$log") 2>&1 || true
}

# Makes the tests record their processor time, for `node scripts/cpu-times.mjs report JOB`.
measure_cpu_times() {
  export INSTAR_CPU_TIMES=$PWD/.cache/times/$1.jsonl
  mkdir -p .cache/times
  : > "$INSTAR_CPU_TIMES"
}

report() {
  local code=$?
  [[ $code = 0 || ${#failed[@]} -gt 0 ]] || failed+=("exit code $code")
  # Repeat the failed tests, because a CI server may show only the end of the output. A property test has its real error in the cause.
  sed '/^$/d' "$log" | grep -A 7 -E '^ FAIL |^Caused by: |Unhandled (Error|Rejection) ' | cut -c 1-300 | head -n 40 || true
  rm "$log"
  echo "--- $([ ${#failed[@]} = 0 ] && echo 'all passed' || echo "failed: ${failed[*]}"), after $SECONDS s of $seconds_max"
  printf -- '---   %s\n' "${steps[@]}"
  [ ${#failed[@]} = 0 ] || exit $((code > 0 ? code : 1))
}
trap report EXIT

# Python's modules have no command, so a path stands for each.
modules=/usr/lib/python3/dist-packages
packages+=([$modules/grpc]=python3-grpcio [$modules/grpc_tools]=python3-grpc-tools [$modules/google/protobuf]=python3-protobuf)

# Debian 12 has only Docker Compose 1. Its command `config` needs no container engine.
PATH=$PWD/.cache/compose/bin:$PATH
install_compose() {
  [ -x .cache/compose/bin/docker-compose ] && return
  if command -v micromamba > /dev/null; then
    step compose micromamba create --quiet --yes --prefix "$PWD/.cache/compose" --override-channels --channel conda-forge docker-compose=5.5.1
  else
    echo '--- missing: micromamba; tests that need Docker Compose 5 fail unless it is installed'
  fi
}

# Installs those of `packages` whose command or path is missing.
install_packages() {
  local program missing=()
  install_compose
  for program in "${!packages[@]}"; do
    command -v "$program" > /dev/null || [[ $program = /* && -e $program ]] || missing+=("${packages[$program]}")
  done
  if [ ${#missing[@]} -gt 0 ]; then
    if [ "$(id -u)" = 0 ] && command -v apt-get > /dev/null; then
      step update apt-get update -qq
      step programs env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
    else
      echo "--- missing: ${missing[*]}; tests that need them fail"
    fi
  fi
}
