import { realpathSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { dependenciesAbove } from '@instar/simulator-runtime/confinement'
import { boundFolders } from '@instar/simulator-runtime/host'
import { memoryReport } from '../watchdog/own-memory.js'

/**
 * Returns the Node arguments that confine a host process with Node's permission model. The process:
 *
 * - can read Instar, its dependencies and the given folders
 * - can write only to the folders in `write`
 * - cannot start processes
 * - can use native addons, which LevelDB needs
 * - can start threads, which the watchdog needs, until {@link lockHost} removes this permission
 * - can use the network, which the service may need
 *
 * @param read - existing folders
 * @param write - existing folders, or patterns such as `…/state*`. Node 24 needs a pattern if one folder's name is a prefix of another's.
 */
export function confinement(read: readonly string[], write: readonly string[]): readonly string[] {
  // Node loads modules by their real paths. So also allow the folders that symbolic links lead to.
  const folders = read.flatMap(folder => [folder, realpathSync(folder)])
  const readable = [...new Set([...folders, ...installation(), ...write, '/etc/alpine-release', memoryReport])]
  return [
    '--permission',
    '--allow-addons',
    '--allow-worker',
    // Node warns about the two flags above. That warning would appear as the cause of every crash that prints nothing itself.
    '--disable-warning=SecurityWarning',
    ...readable.map(path => `--allow-fs-read=${path}`),
    ...write.map(path => `--allow-fs-write=${path}`)
  ]
}

/** The folders of this package, of the Instar packages that it uses, and of their dependencies. */
function installation(): string[] {
  const resolver = createRequire(import.meta.url)
  const own = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
  const siblings = ['@instar/core', '@instar/disk', '@instar/rpc', '@instar/simulator-runtime'].map(name =>
    dirname(realpathSync(resolver.resolve(`${name}/package.json`)))
  )
  return [own, ...siblings].flatMap(root => [root, ...dependenciesAbove(root)])
}

/**
 * Returns the Node arguments that limit a host's file access to the bundles, its state, and rehearsal copies of the state. The pattern
 * `state*` also matches the empty state that `warmUp` creates.
 */
export function confinedTo(
  { bundles, copies }: { readonly bundles: string; readonly copies: string },
  stateDirectory: string
): readonly string[] {
  const inBoth = (path: string): string[] =>
    [...new Set([dirname(path), realpathSync(dirname(path))])].map(folder => join(folder, `${basename(path)}*`))
  return confinement([bundles], [...inBoth(stateDirectory), ...inBoth(copies), ...boundFolders(stateDirectory)])
}
