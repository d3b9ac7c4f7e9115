// A class does not declare what it stores. So `instar upgrade draft` finds that out by running the commands of the class in memory.

import type { ClassDefinition } from '@instar/simulator-runtime'
import {
  byteKeyToBuffer,
  createContractStub,
  placeholderPeerId,
  splitSublevelKey,
  type ByteKey
} from '@instar/simulator-runtime/internal'
import { TestBrowser } from '@instar/simulator-runtime/testing'
import { generateCallPools, type VersionCallPool } from './arguments/call-pools.js'
import type { CallsSpecification } from './calls-specification.js'
import { decodeJsonValue } from './reference/memory-state.js'
import { hasFailed, resultOf, ReferenceObject } from './reference/reference-object.js'
import {
  classOfRevision,
  classOfVersion,
  prepareVersionsUnderTest,
  revisionOfVersion,
  type VersionsUnderTest
} from './versions.js'

/** What a class has stored during some sample calls. */
export interface StoredSamples {
  /** Each entry that the class has written. `sublevel` is the outermost one, and `value` is a buffer if it is not JSON. */
  readonly entries: ReadonlyArray<{
    readonly sublevel: string | undefined
    readonly key: string
    readonly value: unknown
  }>
  /** The commands that have failed in every call, so that their writes are unknown. */
  readonly failed: readonly string[]
}

/** Like {@link StoredSamples}, but with the entries as they are stored. */
interface SampledEntries extends Pick<StoredSamples, 'failed'> {
  readonly entries: ReadonlyArray<readonly [key: ByteKey, value: Buffer]>
}

const callsPerCommand = 8
const seed = 1

/**
 * Makes the same sample calls to each class, and returns what each has stored. The arguments suit the first class.
 *
 * @param calls how clients call the first class, such as their login
 * @throws TypeError if no arguments can be generated
 */
export async function sampleStoredData(
  classes: readonly [ClassDefinition, ...ClassDefinition[]],
  calls?: CallsSpecification
): Promise<StoredSamples[]> {
  const decode = ([bytes, value]: SampledEntries['entries'][number]) => {
    const { names, rest } = splitSublevelKey(bytes)
    return { sublevel: names[0], key: byteKeyToBuffer(rest).toString(), value: decodeJsonValue(value) }
  }
  const commands = generateCommands(prepareVersionsUnderTest([classes[0]], [calls]), 1)
  return (await sampleStoredEntries(classes, commands, calls)).map(({ entries, failed }) => ({
    entries: entries.map(decode),
    failed
  }))
}

/** Returns the entries that one checked version stores in sample calls. The calls obey the specifications of the check. */
export async function sampleEntriesOfVersion(
  lineage: VersionsUnderTest,
  version: number
): Promise<SampledEntries['entries']> {
  const calls = lineage.calls.get(revisionOfVersion(lineage, version))
  try {
    const [sample] = await sampleStoredEntries(
      [classOfVersion(lineage, version)],
      generateCommands(lineage, version),
      calls
    )
    return sample?.entries ?? []
  } catch {
    // Only the caller of the check can generate the arguments of this class, so there is no sample.
    return []
  }
}

function generateCommands(lineage: VersionsUnderTest, version: number): VersionCallPool['commands'] {
  return generateCallPools(lineage, {}, seed)[version - 1]?.commands ?? []
}

async function sampleStoredEntries(
  classes: readonly ClassDefinition[],
  commands: VersionCallPool['commands'],
  calls: CallsSpecification | undefined
): Promise<SampledEntries[]> {
  const samples: SampledEntries[] = []
  for (const definition of classes) {
    const stored = new Map<string, SampledEntries['entries'][number]>()
    const succeeded = new Set<string>()
    const browser = new TestBrowser()
    let count = 0
    const call = async (object: ReferenceObject, method: string, args: readonly unknown[], client?: TestBrowser) => {
      const headers = Object.fromEntries(browser.headers)
      // The object calls itself, because a class may reserve some commands for peers.
      const response = await object.call(
        method,
        args,
        { now: 0, seed: ++count, caller: placeholderPeerId, headers },
        client
      )
      if (hasFailed(response)) return undefined
      succeeded.add(method)
      for (const [key, value] of object.state.entries()) stored.set(`${key}=${value.toString('latin1')}`, [key, value])
      return resultOf(response)
    }
    const shared = await ReferenceObject.create(classOfRevision(prepareVersionsUnderTest([definition], []), 1), 1)
    const stub = createContractStub(definition.contract, (method, args) => call(shared, method, args, browser))
    // The opening calls were written for the first class, and may fail at another one. The list `failed` then shows the effect.
    await calls?.opening?.(stub, browser).catch(() => undefined)
    // Run each command once on the opened state, which a logout cannot spoil, and once after all other commands.
    const opened = shared.copy()
    for (let i = 0; i < callsPerCommand; i++)
      for (const { method, args } of commands.flatMap(each => each.calls[i] ?? []))
        for (const object of [opened.copy(), shared]) await call(object, method, args)
    const failed = commands.map(each => each.method).filter(method => !succeeded.has(method))
    samples.push({ entries: [...stored.values()], failed })
  }
  return samples
}
