#!/usr/bin/env bash
# faketime 0.9.10 (Debian 12) refuses to start if its process id once belonged to a program with libfaketime that has called `exec`.
#
# Guess: a preloaded libfaketime leaves nothing behind after a successful exit.
# Seen: the library creates a semaphore in /dev/shm, named by the process id. After an `exec`, no exit removes it. A later `faketime`
# with that id prints "sem_open: File exists", and exits with 1. So a test suite that preloads the library fails at random once ids repeat.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
apt-get download -qq faketime=0.9.10-2.1 libfaketime=0.9.10-2.1 2> /dev/null
for each in *.deb; do dpkg-deb --extract "$each" .; done

# In each new namespace for process ids, the command gets the id 1. The script has a /dev/shm of its own.
seen=$(unshare --map-root-user --mount sh -ec '
  mount -t tmpfs none /dev/shm
  unshare --pid --fork env LD_PRELOAD="$1" FAKETIME=+1d sh -c "exec /bin/true"
  ls /dev/shm
  unshare --pid --fork usr/bin/faketime -f +1d true 2>&1 || echo "exit $?"
' sh "$PWD"/usr/lib/*/faketime/libfaketimeMT.so.1)
echo "$seen"
[[ $seen = *sem.faketime_sem_1*'sem_open: File exists'*'exit 1' ]]
