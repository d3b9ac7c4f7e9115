#!/bin/sh
# Runs a peer that updates itself, and returns to the previous release if a candidate fails, or if the committed release does not start.
# `instar peer start` replaces its own process with this script. No update replaces the script, so every later release must work with it.
#
#   launcher.sh <data directory> <installed node> <installed instar.js> <arguments of instar>...
#
# The files in <data directory>/launcher:
#
#   current    names the delivered release that the peer has committed. Without it, the installed release runs.
#   previous   names the delivered release that ran before it, if there was one.
#   candidate  names the release on trial. These files begin with "<bundle> <seconds of silence that are a hang>".
#   attempts   is 1, 2 or "hung". The candidate removes it when it commits, or stops in order.
#   ping       is created here, and removed by a candidate that is alive.
#   starting   is created here for each start of the committed release, and holds "fallback" while an earlier release starts instead.
#              The peer removes it once it has started, or if the operator must mend the cause. An earlier release that cannot read the
#              data refuses to start, and then nothing changes.
#
# The peer gets these variables:
#
#   INSTAR_RUNS_AS   is "installed", "current" or "candidate".
#   INSTAR_LAUNCHER  is the id of this process, which passes SIGINT and SIGTERM on as SIGUSR2.
#   INSTAR_OPTIONS   has the operator's options as JSON, in the form of the installed release.
#
# A peer exits with 75 to be started again. The script finds its tools with `command -p`, so it works with any PATH.

data=$1 node=$2 installed=$3
shift 3
files=$data/launcher
stopping= peer= code=1 failed=0
export INSTAR_LAUNCHER=$$ INSTAR_RUNS_AS=installed

# A shell that cannot fork exits with 2, after which systemd would not start the peer again.
trap 'exit $code' EXIT

# Ctrl-C also reaches the peer directly. With a signal of its own, the peer does not take the copy for a second Ctrl-C.
trap 'stopping=1 signalled=1; kill -USR2 $peer 2>/dev/null' INT TERM

choose() {
  INSTAR_RUNS_AS=$1
  [ -f "$files/$1" ] && read -r bundle seconds _ <"$files/$1" && program=$data/bundles/$bundle/files/bin/instar
}

read_attempts() {
  attempt=
  [ ! -f "$files/attempts" ] || read -r attempt <"$files/attempts"
}

# Fails if the candidate has had its attempts, or if the attempt cannot be counted.
count_attempt() {
  read_attempts
  case $attempt in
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

# Runs a release in the background. A full disk must not keep it from starting, and only means that the start is not counted.
start_counted() {
  echo "$1" >"$files/starting" || command -p rm -f "$files/starting"
  shift
  "$@" &
  peer=$!
}

# The committed release gets two starts. Then the previous release gets one, and then the installed one.
while [ -z "$stopping" ]; do
  if choose candidate && count_attempt; then
    "$program" "$@" &
    peer=$!
    watch_candidate >/dev/null 2>&1 &
  elif [ $failed -lt 2 ] && choose current && [ -x "$program" ]; then
    start_counted current "$program" "$@"
  elif [ $failed = 2 ] && choose previous && [ -x "$program" ]; then
    INSTAR_RUNS_AS=current
    start_counted fallback "$program" "$@"
  elif [ $failed -ge 2 ]; then
    INSTAR_RUNS_AS=installed
    start_counted fallback "$node" "$installed" "$@"
  else
    INSTAR_RUNS_AS=installed
    "$node" "$installed" "$@" &
    peer=$!
  fi
  [ -z "$stopping" ] || kill -USR2 $peer

  # A signal interrupts the wait.
  while signalled=; wait $peer; code=$?; [ -n "$signalled" ]; do :; done
  peer=
  unstarted=
  [ ! -f "$files/starting" ] || unstarted=1
  command -p rm -f "$files/starting"
  if [ $code = 75 ]; then
    failed=0
    # Only now is it certain that the peer has stored the options.
    unset INSTAR_OPTIONS
  elif [ -z "$stopping" ] && [ -n "$unstarted" ] && [ $INSTAR_RUNS_AS = current ] && [ $code != 0 ] && [ $code != 2 ]; then
    failed=$((failed + 1))
  elif [ -z "$stopping" ] && ! { [ $INSTAR_RUNS_AS = candidate ] && [ -f "$files/attempts" ]; }; then
    # If the previous release refuses the options too, the candidate was not at fault.
    [ $code != 2 ] || command -p rm -f "$files/attempts"
    exit $code
  fi
done

# A start that the operator has interrupted is no crash.
read_attempts
[ $INSTAR_RUNS_AS != candidate ] || [ "$attempt" = hung ] || command -p rm -f "$files/attempts"
# 130 follows a second Ctrl-C. The signal itself ends a peer that has only just started, which is no failure.
case $code in 1 | 130) ;; *) code=0 ;; esac
