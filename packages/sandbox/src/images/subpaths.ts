// A container can mount a subfolder of a volume. Another service can replace that subfolder with a symbolic link at any moment, and crun
// would follow the link to any path of the sandbox. So a script first changes into the subfolder, verifies its real path, and then
// bind-mounts its working directory for crun.
//
// The script runs in the sandbox, because the peer can neither enter the folders of a container's users nor open a rehearsal's overlay.

import { crunRuntimeFolder } from './container-spec.js'
import type { ImageRoot } from './image-root.js'

// The script creates a missing subfolder with the owner of its parent, so that the service that mounts the parent can use it. As with a
// volume, a new subfolder, or an empty one that root owns, is then chowned to the user who writes to it. A rehearsal cannot create a
// subfolder in a kept volume, so it gets an empty folder instead.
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
 * Returns the image with each subpath mount replaced by a plain bind mount, and the command prefix for crun that mounts the sources of
 * those bind mounts.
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
