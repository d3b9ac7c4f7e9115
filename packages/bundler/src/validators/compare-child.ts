// The confined process that loads a published and a new bundle, and compares their real validators for `compareBundleValidators`.

import { pathToFileURL } from 'node:url'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { trapAmbientInputs } from '@instar/simulator-runtime/shapes'
import { contractOfDefinition } from '@instar/simulator-runtime/topics'
import { serveConfinedCheck, type CheckSession } from '@instar/sandbox/confinement'
import { compareCodecs } from './compare-codecs.js'
import type { ValidatorDifference } from './compare-details.js'
import { compareValidators } from './compare-validators.js'
import { sampleLimitDescription } from './sample-size.js'

export interface ValidatorRequest {
  /** The path of the published module. Absent if its validators need no comparison. */
  readonly published: string | undefined
  readonly module: string
  /** Whether the module's upgrade code runs. Callers of the published contract then get its `from` contract. */
  readonly isUpgrade: boolean
}

export interface ValidatorReply {
  readonly differences: readonly ValidatorDifference[]
  /** A sentence that names the methods whose values are too large to be tried whole. Absent if there are none. */
  readonly untried?: string
}

type Definition = ClassDefinition | UpgradeDefinition

async function compare(
  { published, module, isUpgrade }: ValidatorRequest,
  { importVersion }: CheckSession<ValidatorReply>
): Promise<ValidatorReply> {
  const load = (version: number, path: string) =>
    importVersion(version, pathToFileURL(path).href) as Promise<Definition>
  const definition = await load(2, module)
  const upgrade = isUpgrade && definition.instar === 'upgrade' ? definition : undefined
  const old = published === undefined ? undefined : contractOfDefinition(await load(1, published))
  const served = upgrade?.from ?? contractOfDefinition(definition)
  const tooLarge = new Set<string>()
  const ofPublished = old
    ? [...(await compareValidators(old, served, undefined, tooLarge)), ...(await compareCodecs(old, served))]
    : []
  const declared = upgrade?.derivation?.declared
  const ofUpgrade =
    upgrade && declared ? await compareValidators(upgrade.from, upgrade.to.contract, declared, tooLarge) : []
  const untried = `Instar compared only the inner validators of ${[...tooLarge].join(', ')} on sample values, because a whole value has ${sampleLimitDescription}.`
  return { differences: [...ofPublished, ...ofUpgrade], ...(tooLarge.size > 0 && { untried }) }
}

trapAmbientInputs()
// zod leaves a rejected promise behind if an asynchronous rule throws.
await serveConfinedCheck(compare, () => true)
