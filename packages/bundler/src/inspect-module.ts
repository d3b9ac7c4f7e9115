import { readFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { InstarError } from '@instar/formats'
import { forkConfined } from '@instar/sandbox/confinement'
import { addDetectedCapabilities } from './capabilities.js'
import type { ModuleInspectionReply, ModuleMetadata } from './module-metadata.js'
import { resolveModulePath } from './project-files.js'

const ownPackage = fileURLToPath(new URL('..', import.meta.url))
/**
 * Path of the child process's compiled script. Tests also use the compiled script, because Node cannot run its TypeScript source. The
 * relative path works from both `src` and `dist`.
 */
const childModule = fileURLToPath(new URL('../dist/bundled/inspect-child.js', import.meta.url))
const heapMiB = 256
/**
 * The default timeout for loading a module. It only has to stop a module that hangs, so it is far above the time that a correct module
 * needs on a busy machine.
 */
const timeoutMsDefault = 120_000

/**
 * Imports a built module and returns the metadata for its descriptor.
 * The module may be faulty or hostile, so it runs in a separate process. That process can read only the module's folder, and has no network
 * and no environment variables.
 *
 * @throws InstarError BundleLoadFailed
 */
export async function inspectModule(
  path: string,
  options: { readonly timeoutMs?: number } = {}
): Promise<ModuleMetadata> {
  return prepareModuleInspection(path).run(options.timeoutMs)
}

/** A child process that has been started in advance to inspect one module. Call `run` or `cancel`, or the process keeps waiting. */
export interface PreparedModuleInspection {
  /** Inspects the module, as {@link inspectModule} does. Call this at most once. */
  readonly run: (timeoutMs?: number) => Promise<ModuleMetadata>
  readonly cancel: () => void
}

/**
 * Starts the process of {@link inspectModule} in advance, because starting it takes longer than the inspection. The module need not exist
 * yet, but its folder must.
 */
export function prepareModuleInspection(path: string): PreparedModuleInspection {
  const module = resolveModulePath(path)
  const outcome: { reply?: ModuleInspectionReply; late?: boolean } = {}
  const child = forkConfined({
    module: childModule,
    args: [module],
    package: ownPackage,
    read: [dirname(module)],
    heapMiB,
    onMessage: message => (outcome.reply = message as ModuleInspectionReply)
  })
  const cancel = (): void => void child.process.kill('SIGKILL')
  return { run, cancel }

  async function run(timeoutMs = timeoutMsDefault): Promise<ModuleMetadata> {
    // Ignore a failed send. If the process has already exited, `ended` gives the reason.
    child.process.send('inspect', () => undefined)
    const timer = setTimeout(() => {
      outcome.late = true
      cancel()
    }, timeoutMs)
    const how = await child.ended
    clearTimeout(timer)
    const { reply, late } = outcome
    if (reply !== undefined && 'facts' in reply)
      return addDetectedCapabilities(reply.facts, await readFile(module, 'utf8'))
    const cause =
      reply?.flaw ??
      (late === true
        ? `it was not loaded within ${timeoutMs} ms; look for an endless loop at its top level, or build on a less busy machine`
        : how)
    throw new InstarError(
      'BundleLoadFailed',
      `The module ${module} cannot be used: ${cause}${cause.includes('\n') ? '' : '.'}`,
      {
        detail: { path: module, ...(cause.includes('\n') && { isListing: true }) }
      }
    )
  }
}
