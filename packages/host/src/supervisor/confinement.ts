import { fileURLToPath } from 'node:url'
import { dirname } from 'node:path'
import { createRequire } from 'node:module'
import { realpathSync, existsSync } from 'node:fs'
import { listModuleLookupPaths } from '@instar/sandbox/confinement'
import { procStatusPath } from '../watchdog/own-memory.js'
import type { SandboxAccess } from '@instar/sandbox'

/**
 * Returns the Node arguments that confine the host of a rehearsal with Node's permission model, even without a sandbox. The process:
 *
 * - can read Instar, its dependencies and the given folders
 * - can write only to the folders in `write`
 * - cannot start processes
 * - can use sockets, which its channel for calls needs. The process then disables the network itself
 * - can use native addons, which LevelDB needs
 * - can start threads, which the watchdog needs
 *
 * All given folders must exist.
 */
export function buildNodePermissionArguments(read: readonly string[], write: readonly string[]): readonly string[] {
  // Node loads modules by their real paths. So also allow the folders that symbolic links lead to.
  const folders = read.flatMap(folder => [folder, realpathSync(folder)])
  const readable = [
    ...new Set([...folders, ...listInstallationPaths(), ...write, '/etc/alpine-release', procStatusPath])
  ]
  return [
    '--permission',
    '--allow-addons',
    '--allow-worker',
    '--allow-net',
    // Suppress Node's warnings about the flags above. Otherwise they would be reported as the cause of every crash that prints nothing
    // itself.
    '--disable-warning=SecurityWarning',
    '--disable-warning=ExperimentalWarning',
    ...readable.map(path => `--allow-fs-read=${path}`),
    ...write.map(path => `--allow-fs-write=${path}`)
  ]
}

/**
 * Returns the folders that a serving host may read and write in its sandbox. A missing folder is left out here, because the host process
 * reports that problem itself.
 */
export function buildHostSandboxAccess(stateDirectory: string, bundles: string | undefined): SandboxAccess {
  if (bundles === undefined) return {}
  return {
    read: [bundles].filter(path => existsSync(path)),
    write: [stateDirectory].filter(path => existsSync(path))
  }
}

let cachedInstallationPaths: readonly string[] | undefined

/**
 * Lists the folders of this package, of the Instar packages that it uses, and of their dependencies. The rest of a cloned repository is
 * left out, because it may hold keys. The first result is cached, because the installation may be moved while the peer runs.
 */
export function listInstallationPaths(): readonly string[] {
  if (cachedInstallationPaths !== undefined) return cachedInstallationPaths
  const resolver = createRequire(import.meta.url)
  const own = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
  const siblings = ['core', 'disk', 'formats', 'rpc', 'sandbox', 'simulator-runtime'].map(name =>
    dirname(realpathSync(resolver.resolve(`@instar/${name}/package.json`)))
  )
  return (cachedInstallationPaths = [
    ...new Set([own, ...siblings].flatMap(root => [root, ...listModuleLookupPaths(dirname(root))]))
  ])
}
