// The confined process that loads two versions of a class, and drafts their upgrade for `draftUpgradeFile`.

import { once } from 'node:events'
import { pathToFileURL } from 'node:url'
import { sampleStoredData, type CallsSpecification } from '@instar/check'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { describeFailureOfConfinedCode, lockDown } from '@instar/sandbox/confinement'
import { draftUpgradeOptions, type DraftedVersion } from '@instar/simulator-runtime/derive'
import { hasNewNormalisation, trapAmbientInputs, type CollectionPair } from '@instar/simulator-runtime/shapes'
import {
  compareCollections,
  findCollectionMismatch,
  listDetailDifferences,
  summarizeCollections
} from '../collection-facts.js'
import { compareContracts, summarizeContract } from '../contract-facts.js'
import { describeStoredDifference, groupStoredValues, listLostFields } from './stored-layout.js'

interface VersionNames {
  readonly name: string
  /** The names under which `module` exports the source files. The first file exports the class. */
  readonly modules: readonly string[]
}

export interface DraftChildRequest {
  /** The path of the module that exports the source files of both versions, and the old `defineCalls` as `calls`. */
  readonly module: string
  /** The path of the published module with which the old class is compared. */
  readonly running: string | undefined
  readonly old: VersionNames
  readonly new: VersionNames
  /** The text of the old source files. */
  readonly oldText: string
  /** Whether to make sample calls, which show what the classes store. */
  readonly samples: boolean
}

export type DraftChildReply =
  | { readonly lines: readonly string[]; readonly isNeeded: boolean }
  | { readonly mismatch: string }
  | { readonly flaw: string }

type Exports = Readonly<Record<string, unknown>>

const load = (path: string) => import(pathToFileURL(path).href) as Promise<Exports>

/** Loads the class of a bundle. For an upgrade, that is its new class. */
async function loadClass(path: string): Promise<ClassDefinition> {
  const definition = (await load(path))['default'] as ClassDefinition | UpgradeDefinition
  return definition.instar === 'upgrade' ? definition.to : definition
}

async function draft(request: DraftChildRequest): Promise<DraftChildReply> {
  const loaded = await load(request.module)
  const [old, next] = [toVersion(loaded, request.old), toVersion(loaded, request.new)]
  if (old === undefined) return { mismatch: 'their module exports no class' }
  if (next === undefined) return { flaw: 'its default export is no class (defineClass)' }
  const running = request.running === undefined ? undefined : await loadClass(request.running)
  const { difference } = running
    ? compareContracts(summarizeContract(running.contract), summarizeContract(old.definition.contract))
    : {}
  if (difference !== undefined) return { mismatch: `their contract differs: ${difference}` }
  const collections = summarizeCollections(old.definition.collections)
  const ofCollections = running && findCollectionMismatch(summarizeCollections(running.collections), collections)
  if (ofCollections !== undefined) return { mismatch: `their collections differ: ${ofCollections}` }

  const calls = loaded['calls'] as Partial<CallsSpecification> | undefined
  const classes = [old.definition, next.definition, ...(running === undefined ? [] : [running])] as const
  const samples =
    request.samples && old.definition.program === undefined
      ? await sampleStoredData(classes, calls?.instar === 'calls' ? (calls as CallsSpecification) : undefined)
      : []
  const [ofOld = new Map<string, unknown[]>(), ofNext, ofRunning] = samples.map(each =>
    groupStoredValues(each, request.oldText, Object.keys(old.definition.collections ?? {}))
  )
  const mismatch = ofRunning && describeStoredDifference(ofRunning, ofOld)
  if (mismatch !== undefined) return { mismatch }
  const sublevels = Array.from(
    request.oldText.matchAll(/\.sublevel\b[^(]*\(\s*['"`]([^'"`$]+)['"`]/g),
    ([, name = '']) => name
  )
  const stored = [...new Set([...ofOld.keys(), ...sublevels])].map(name => {
    const [values = [], newValues = []] = [ofOld.get(name), ofNext?.get(name)]
    const hasChanged =
      samples[1]?.failed.length === samples[0]?.failed.length && listLostFields(values, newValues).length > 0
    return { name, values, hasChanged, isAbandoned: hasChanged && newValues.length === 0 }
  })
  const { methods } = summarizeContract(old.definition.contract)
  const unsampled = samples[0]?.failed ?? methods.flatMap(each => (each.kind === 'command' ? each.name : []))
  const hidden = {
    hasNewNormalisation,
    hasOtherDetails: (pair: CollectionPair) => listDetailDifferences(pair).length > 0
  }
  const { lines, isNeeded } = draftUpgradeOptions({ old, new: next, stored, unsampled, hidden })
  const { difference: unconverted } = compareCollections(collections, summarizeCollections(next.definition.collections))
  return { lines, isNeeded: isNeeded || unconverted !== undefined }
}

function toVersion(loaded: Exports, { name, modules }: VersionNames): DraftedVersion | undefined {
  const files = modules.map(each => [each, loaded[each] as Exports] as const)
  const definition = files[0]?.[1]['default'] as Partial<ClassDefinition> | undefined
  return definition?.instar === 'class'
    ? { definition: definition as ClassDefinition, name, modules: Object.fromEntries(files) }
    : undefined
}

trapAmbientInputs()
const attempts = lockDown()
// Exit explicitly. The classes may have started timers that would keep the process alive.
const reply = (message: DraftChildReply): void => void process.send?.(message, () => process.exit(0))
const fail = (thrown: unknown): void => reply({ flaw: describeFailureOfConfinedCode(thrown, attempts) })
process.once('disconnect', () => process.exit()).on('uncaughtException', fail)
// A sample call can leave a failed call to another peer behind, which a real host ignores too.
process.on('unhandledRejection', () => undefined)
const [request] = (await once(process, 'message')) as [DraftChildRequest]
await draft(request).then(reply, fail)
