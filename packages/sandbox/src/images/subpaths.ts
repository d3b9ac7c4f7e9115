// A container can mount a subfolder of a volume. Another service can replace that subfolder with a symbolic link at any moment, and crun
// would follow the link to any path of the sandbox. To prevent this symlink attack, a script first changes into the subfolder, verifies its
// real path, and then bind-mounts its working directory for crun.
//
// The script runs in the sandbox, because the peer can neither enter the folders of a container's users nor open a rehearsal's overlay.

import { crunRuntimeFolder } from './container-spec.js'
import type { ImageRoot } from './image-root.js'

// The script creates a missing subfolder with the same owner as its parent, so that a service that mounts the parent can use the subfolder.
// If a subfolder is new, or is empty and owned by root, the script then gives it to the user who will write to it, as is done for a volume.
//
// A rehearsal does not copy a kept volume, and cannot create a subfolder in it. So the rehearsal mounts an empty folder instead.
const mountSubpathsScript = `
PATH=/usr/bin:/bin:/usr/sbin:/sbin; IFS=/; set -f; umask 022
fail() { echo "The folder $subpath in $volume cannot be mounted, because $1" >&2; exit 1; }
while [ "$1" != -- ]; do
  volume=$1 subpath=$2 place=$3 user=$4; shift 4
  mkdir "$place" && cd -P "$volume" || exit
  for name in $subpath; do
    expected=$PWD/$name parent=
    if [ ! -e "./$name" ] && [ ! -L "./$name" ]; then
      [ -w . ] || [ "$user" != read-only ] || continue 2
      parent=$(stat -c %u:%g .) && mkdir -p "./$name" || exit
    fi
    cd -P "./$name" 2> /dev/null && [ "$PWD" = "$expected" ] || fail "$name is a link or a file: replace it by a folder"
    [ -z "$parent" ] || chown "$parent" .
  done
  case $user in
    read-only | 0:*) ;;
    *) [ -z "$parent$(find . -maxdepth 0 -user 0 -empty)" ] || chown "$user" . ;;
  esac
  mount --no-mtab --no-canonicalize --rbind . "$place" || exit
done
shift; cd /; exec "$@"`

/**
 * Replaces each mount of a subfolder with a plain bind mount from a staging path. Returns the changed image, and a prefix for crun's
 * command line. The prefix runs a script that mounts each subfolder at its staging path.
 */
export function prepareSubpathMounts(image: ImageRoot): {
  readonly image: ImageRoot
  readonly prefix: readonly string[]
} {
  const scriptArguments: string[] = []
  const mounts = image.mounts.map(({ subpath, ...mount }, i) => {
    if (subpath === undefined) return mount
    const place = `${crunRuntimeFolder}/subpath-${i}`
    scriptArguments.push(mount.from, subpath, place, mount.isReadOnly ? 'read-only' : `${image.uid}:${image.gid}`)
    return { ...mount, from: place }
  })
  const prefix =
    scriptArguments.length === 0
      ? []
      : ['/bin/sh', '-c', mountSubpathsScript, 'instar-subpaths', ...scriptArguments, '--']
  return { image: { ...image, mounts }, prefix }
}
