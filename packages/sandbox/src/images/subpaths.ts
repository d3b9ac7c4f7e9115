// A container can mount a folder inside a volume. Another service can replace that folder by a link at any moment, and crun would follow the
// link to any path of the sandbox. So a script enters the folder first, checks where it is, and mounts its working directory for crun.
//
// The script runs in the sandbox, because the peer can neither enter the folders of a container's users nor open a rehearsal's overlay.

import { runtimeFolder } from './container-spec.js'
import type { ImageRoot } from './image-root.js'

// A missing folder gets the owner of its parent, so that the outer service can use it. Like a volume, a new or an empty folder of root then goes
// to the user who writes it. A rehearsal cannot create a folder in a kept volume, and gets an empty one.
const script = `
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

/** Returns an image whose mounts have no subpaths, and the words that must precede crun to provide their sources. */
export function pinSubpaths(image: ImageRoot): { readonly image: ImageRoot; readonly prefix: readonly string[] } {
  const words: string[] = []
  const mounts = image.mounts.map(({ subpath, ...mount }, i) => {
    if (subpath === undefined) return mount
    const place = `${runtimeFolder}/subpath-${i}`
    words.push(mount.from, subpath, place, mount.isReadOnly ? 'read-only' : `${image.uid}:${image.gid}`)
    return { ...mount, from: place }
  })
  const prefix = words.length === 0 ? [] : ['/bin/sh', '-c', script, 'instar-subpaths', ...words, '--']
  return { image: { ...image, mounts }, prefix }
}
