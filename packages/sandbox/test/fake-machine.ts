import type { ImageRoot } from '../src/images/image-root.js'
import type { MachineInfo } from '../src/machine.js'

/**
 * Creates a fake machine with an unprivileged user. The name of a path decides its kind: `missing` does not exist, a name with a dot is a
 * file, and `.sock` is a socket. `link` is a symbolic link to `target` in the same folder.
 */
export function createMachine(facts: Partial<MachineInfo> = {}): MachineInfo {
  const exists = (path: string) => path.startsWith('/') && !path.includes('missing')
  const realPath = (path: string) => {
    if (!exists(path)) throw new Error(`ENOENT: ${path}`)
    return path.replaceAll('/link', '/target')
  }
  return {
    uid: () => 1000,
    gid: () => 100,
    exists,
    realPath,
    kindOf(path) {
      if (!exists(path)) return undefined
      if (path.endsWith('/link')) return 'link'
      return path.endsWith('.sock') ? 'special' : path.includes('.') ? 'file' : 'folder'
    },
    targetOf: () => 'target',
    listNames: () => [],
    listMounts: () => [],
    libraryPaths: () => [],
    maybeFind: path => (exists(path) ? [{ path: realPath(path), isFolder: !path.includes('.') }] : []),
    findCrun: () => '/bin/crun',
    findBubblewrap: () => ['/bin/bwrap'],
    allPathsOf: () => [],
    homesOfUser: () => ['/home/ada'],
    privatePaths: folder => [`${folder}/private`],
    resolverPaths: () => ['/run/resolver'],
    socketPaths: () => [],
    systemPaths: () => ['/usr'],
    ...facts
  }
}

/** An image that runs as root, without mounts. */
export const rootUserImage: ImageRoot = { name: 'web', uid: 0, gid: 0, mounts: [], stopSignal: 'SIGTERM' }

/** Splits command-line arguments into lines, each with one long option and its values. */
export function groupArgumentsByOption(args: readonly string[]): string[] {
  return args.join(' ').split(/ (?=--)/)
}
