// The confined process that loads a published and a new bundle, and compares their real validators for `compareBundleValidators`.

import { once } from 'node:events'
import { pathToFileURL } from 'node:url'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { trapAmbientInputs } from '@instar/simulator-runtime/shapes'
import { contractOfDefinition } from '@instar/simulator-runtime/topics'
import { describeFailureOfConfinedCode, lockDown } from '@instar/sandbox/confinement'
import { compareCodecs } from './compare-codecs.js'
import type { ValidatorDifference } from './compare-details.js'
import { compareValidators } from './compare-validators.js'

export interface ValidatorRequest {
  /** The path of the published module. Absent if its validators need no comparison. */
  readonly published: string | undefined
  readonly module: string
  /** Whether the module's upgrade code runs. Callers of the published contract then get its `from` contract. */
  readonly isUpgrade: boolean
}

export interface ValidatorReply {
  readonly differences: readonly ValidatorDifference[]
}

type Definition = ClassDefinition | UpgradeDefinition

const load = async (path: string) => ((await import(pathToFileURL(path).href)) as { default: Definition }).default

async function compare({ published, module, isUpgrade }: ValidatorRequest): Promise<ValidatorReply> {
  const definition = await load(module)
  const upgrade = isUpgrade && definition.instar === 'upgrade' ? definition : undefined
  const old = published === undefined ? undefined : contractOfDefinition(await load(published))
  const served = upgrade?.from ?? contractOfDefinition(definition)
  const ofPublished = old ? [...(await compareValidators(old, served)), ...(await compareCodecs(old, served))] : []
  const declared = upgrade?.derivation?.declared
  const ofUpgrade = upgrade && declared ? await compareValidators(upgrade.from, upgrade.to.contract, declared) : []
  return { differences: [...ofPublished, ...ofUpgrade] }
}

trapAmbientInputs()
const attempts = lockDown()
// Exit explicitly. The modules may have started timers that would keep the process alive.
const reply = (message: object): void => void process.send?.(message, () => process.exit(0))
const fail = (thrown: unknown): void => reply({ flaw: describeFailureOfConfinedCode(thrown, attempts) })
process.once('disconnect', () => process.exit()).on('uncaughtException', fail)
// zod leaves a rejected promise behind if an asynchronous rule throws.
process.on('unhandledRejection', () => undefined)
const [request] = (await once(process, 'message')) as [ValidatorRequest]
await compare(request).then(reply, fail)
