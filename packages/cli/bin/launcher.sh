#!/bin/sh
# Runs a peer that updates itself, and returns to the previous release if a candidate fails. `instar peer start` replaces its own process
# with this script. No update replaces the script, so every later release must work with it.
#
#   launcher.sh <data directory> <installed node> <installed instar.js> <arguments of instar>...
#
# The files in <data directory>/launcher:
#
#   current    names the delivered release that the peer has committed. Without it, the installed release runs.
#   candidate  names the release on trial. Both files begin with "<bundle> <seconds of silence that are a hang>".
#   attempts   is 1, 2 or "hung". The candidate removes it when it commits, or stops in order.
#   ping       is created here, and removed by a candidate that is alive.
#
# A peer exits with 75 to be started again. The script finds its tools with `command -p`, so it works with any PATH.

data=$1 node=$2 installed=$3
shift 3
files=$data/launcher
stopping= peer= code=0
export INSTAR_LAUNCHER=$$ INSTAR_RUNS_AS

# Ctrl-C also reaches the peer directly. With a signal of its own, the peer does not take the copy for a second Ctrl-C.
trap 'stopping=1 signalled=1; kill -USR2 $peer 2>/dev/null' INT TERM

choose() {
  INSTAR_RUNS_AS=$1
  [ -f "$files/$1" ] && read -r bundle seconds _ <"$files/$1" && program=$data/bundles/$bundle/files/bin/instar
}

# Fails if the candidate has had its attempts, or if the attempt cannot be counted.
count_attempt() {
  case $(command -p cat "$files/attempts" 2>/dev/null) in
    '') attempt=1 ;;
    1) attempt=2 ;;
    *) return 1 ;;
  esac
  echo $attempt >"$files/attempts" || return 1
  command -p sync "$files/attempts" "$files" || true
}

watch_candidate() {
  silent=0
  while [ -f "$files/attempts" ] && kill -0 "$peer"; do
    if [ -f "$files/ping" ]; then silent=$((silent + 1)); else silent=0; true >"$files/ping"; fi
    if [ $silent -gt "$seconds" ]; then
      echo hung >"$files/attempts"
      kill -KILL "$peer"
    fi
    command -p sleep 1
  done
}

while [ -z "$stopping" ]; do
  if choose candidate && count_attempt; then
    "$program" "$@" &
    peer=$!
    watch_candidate >/dev/null 2>&1 &
  elif choose current && [ -x "$program" ]; then
    "$program" "$@" &
    peer=$!
  else
    INSTAR_RUNS_AS=installed
    "$node" "$installed" "$@" &
    peer=$!
  fi
  [ -z "$stopping" ] || kill -USR2 $peer
  # The peer stores the options of its first start.
  unset INSTAR_OPTIONS

  # A signal interrupts the wait.
  while signalled=; wait $peer; code=$?; [ -n "$signalled" ]; do :; done
  peer=
  [ $code = 75 ] || { [ $INSTAR_RUNS_AS = candidate ] && [ -f "$files/attempts" ]; } || [ -n "$stopping" ] || exit $code
done

# A start that the operator has interrupted is no crash.
[ $INSTAR_RUNS_AS != candidate ] || [ "$(command -p cat "$files/attempts" 2>/dev/null)" = hung ] || command -p rm -f "$files/attempts"
[ $code != 1 ]
