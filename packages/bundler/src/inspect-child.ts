import { dirname, isAbsolute, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { describeFailureOfConfinedCode, installSourceMappedStackTraces, lockDown } from '@instar/sandbox/confinement'
import { countAmbientReads, trapAmbientInputs } from '@instar/simulator-runtime/shapes'
import { findLoadTimeProblem } from './load-time-values.js'
import { extractModuleMetadata, type ModuleInspectionReply, type ModuleMetadata } from './module-metadata.js'

/** Imports a module and summarizes its default export. Runs in the child process that `inspectModule` starts. */
async function inspect(): Promise<ModuleInspectionReply> {
  try {
    const readsBefore = countAmbientReads()
    const definition = await load(url)
    const mayDependOnLoad = countAmbientReads() > readsBefore
    const metadata = { ...extractModuleMetadata(definition), ...locateAssets(definition) }
    const loadTimeProblem = mayDependOnLoad
      ? await findLoadTimeProblem(definition, copy => load(`${url}?${copy}`))
      : undefined
    const facts = { ...metadata, ...(loadTimeProblem !== undefined && { loadTimeProblem }) }
    return { facts: attempts.length === 0 ? facts : { ...facts, attempts } }
  } catch (thrown) {
    return { flaw: describeLoadError(thrown) }
  }
}

async function load(address: string): Promise<ClassDefinition | UpgradeDefinition> {
  return ((await import(address)) as { default: ClassDefinition | UpgradeDefinition }).default
}

/** Finds the assets of the new class. An upgrade's module can also contain the old class, whose assets are ignored. */
function locateAssets(definition: ClassDefinition | UpgradeDefinition): Pick<ModuleMetadata, 'assets'> {
  const { assets } = definition.instar === 'class' ? definition : definition.to
  if (assets === undefined) return {}
  if (typeof assets.folder !== 'string' || isAbsolute(assets.folder))
    throw new TypeError("its `assets` must be the relative path of a folder, such as './public'")
  const [frame = ''] = traceOf(assets.callSite)?.stack ?? []
  const [, definedIn] = /^.*? \((.*):\d+:\d+\)$/.exec(frame) ?? /^(.*):\d+:\d+$/.exec(frame) ?? []
  if (definedIn === undefined)
    throw new TypeError('a class from a package cannot have `assets`: import its file by a relative path')
  return { assets: { folder: join(dirname(definedIn), assets.folder), definedIn } }
}

function describeLoadError(thrown: unknown): string {
  const [place] = traceOf(thrown)?.stack ?? []
  const failure = describeFailureOfConfinedCode(thrown, attempts)
  return place === undefined || failure.includes('\n') ? failure : `${failure}, at ${place}`
}

const url = pathToFileURL(process.argv[2] ?? '').href
const traceOf = installSourceMappedStackTraces(each => each === url)
trapAmbientInputs()
const attempts = lockDown()
process.on('uncaughtException', thrown => process.send?.({ flaw: describeLoadError(thrown) }, () => process.exit(1)))
// Wait for the parent's message, because this process may be started before the module has been built.
await new Promise(resolve => process.once('message', resolve))
const reply = await inspect()
// Exit explicitly. The module may have started timers that would keep the process alive.
process.send?.(reply, () => process.exit(0))
