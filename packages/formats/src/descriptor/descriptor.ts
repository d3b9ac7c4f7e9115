import { serviceTraitsOf } from '../service-traits.js'
import * as z from 'zod'
import { parseBoundedJson, toCanonicalJson, type Json } from '../codec/json.js'
import { sha256Hex } from '../codec/hash.js'
import {
  channelNameSchema,
  classNameSchema,
  type CodeRef,
  durationUpToDaysSchema,
  hexDigestSchema,
  isoTimeSchema,
  releaseNumberSchema,
  simulationModels,
  stateKinds,
  transformKinds,
  versionNumberSchema
} from './fields.js'
import { accept, reject, type Verdict } from '../verdict.js'
import { declaredLossesSchema } from '../health/data-count.js'
import { healthPolicySchema } from '../health/policy.js'
import { listProcessBundles, programSchema, validateReplicatedUpgrade } from './program.js'
import { hostCapabilities, isReleaseAtLeast, runtimeRequirementPattern } from './runtime.js'
import { flattenStrategy, listSchedulingFunctions, requiredSoakMs, scheduleSchema } from './schedule.js'
import { validateChannels, validateSourceVersions } from './source-versions.js'
import { migrationStepsSchema } from './migration-steps.js'

/** The size limit of a descriptor. */
export const descriptorBytesMax = 64 * 1024

/** The maximum length of the `loses` field, which describes the data that a rollback loses. */
export const lossDescriptionLengthMax = 300

/** The maximum length of the `adds` field, which lists what an extension adds to the contract. */
export const extensionDescriptionLengthMax = 400

/** The maximum number of topics in a contract. */
export const topicsMax = 64

/**
 * The contracts that a class or a simulation object calls, in the order in which its `calls` field declares them. An entry identifies a
 * contract by the name of a class and a version of that class.
 */
const callsSchema = z
  .array(z.strictObject({ className: classNameSchema, version: versionNumberSchema }))
  .min(1)
  .max(64)

/** Matches a minimum Node release, such as `>=22`, `>=22.12` or `>=22.12.0`. */
const nodePattern = /^>=\d{1,5}(?:\.\d{1,5}){0,2}$/

/** The system requirements of a class upgrade, as its author has declared them. */
const systemRequirementsSchema = z.strictObject({
  /** The free disk space required in the data directory. Set it only if the upgrade needs more space than the state occupies. */
  diskBytes: z.int().min(0).optional(),
  /** The free memory required to start an additional host process. */
  memoryMiB: z
    .int()
    .min(0)
    .max(1024 * 1024)
    .optional(),
  /**
   * The longest pause that the author accepts for callers during the upgrade. It is needed only if the pause exceeds the peer's normal
   * limit for queued calls (`holdMs`).
   */
  pauseMs: z.int().min(0).optional(),
  /** The supported platforms in Node's notation, for example `linux-x64`. If omitted, every platform is supported. */
  platforms: z
    .array(z.string().regex(/^[a-z0-9]{1,20}-[a-z0-9]{1,20}$/))
    .min(1)
    .max(32)
    .optional(),
  /**
   * The names of the configuration values that the class needs in order to start. The build detects these names. The author sees them in
   * the plan that is printed before a release.
   */
  config: z.array(z.string().min(1).max(200)).min(1).max(256).optional(),
  /** The releases of Node that can run the upgrade, for example `>=22.12`. */
  node: z.string().regex(nodePattern).optional()
})

/** The system requirements of a class upgrade, such as free disk space, memory and platforms. */
export type SystemRequirements = Readonly<z.infer<typeof systemRequirementsSchema>>

/** Whether a release of Node is new enough. Pre-release tags are ignored. */
export function satisfiesNodeRequirement(node: string, needed: string): boolean {
  return isReleaseAtLeast(node, /^>=([\d.]+)$/.exec(needed)?.[1]?.split('.').map(Number))
}

/** How an upgrade changes one class: its code, the transform of the state, the simulation objects and the schedule. */
const classUpgradeSchema = z.strictObject({
  /**
   * The version from which the class upgrade starts. Defaults to the previous version. A descriptor that replaces bad versions needs this
   * field, because it contains a separate class upgrade from each version that peers may still run (§4).
   */
  from: versionNumberSchema.optional(),
  /** The class before the upgrade. Absent if the class is new at this version. In the first descriptor, all classes are new. */
  oldClass: classNameSchema.optional(),
  newClass: classNameSchema,
  /** The id of the bundle with the code: the SHA-256 hash of its canonical manifest. */
  bundle: hexDigestSchema,
  /** The path of the ES module in the bundle. Its default export is the class (version 1) or the definition of the upgrade. */
  entry: z.string().min(1).max(200),
  /**
   * Identifies the new contract: a hash of its name, methods and types, from the release that introduced it. A patch repeats the hash of the
   * version that it patches. Instar 0.5.0 has hashed the types in another form, so different hashes do not prove different contracts.
   */
  contract: hexDigestSchema.optional(),
  /** A short hash of the names, types and indexes of the new class's collections. Absent if it has none. */
  collections: z
    .string()
    .regex(/^[0-9a-f]{16}$/)
    .optional(),
  /** The gossipsub topics that the program's contract declares, sorted by name. The program compares the fingerprints with its own. Absent if there are none. */
  topics: z
    .array(
      z.strictObject({ name: z.string().regex(/^[!-~]{1,100}$/), fingerprint: z.string().regex(/^[0-9a-f]{16}$/) })
    )
    .min(1)
    .max(topicsMax)
    .optional(),
  /** The capabilities of the runtime that the code needs, sorted by name. */
  uses: z.array(z.enum(hostCapabilities)).min(1).max(64).optional(),
  /** The contracts that the new class calls, besides its own. */
  calls: callsSchema.optional(),
  /** The contracts that the simulation objects call, other than the old and the new contract of this class. */
  simulationCalls: callsSchema.optional(),
  /**
   * Corrected code for the past simulation objects of earlier upgrades (§7). In each entry, `version` identifies the earlier upgrade.
   * `index` locates the corrected code in the `simulations` list of the exported class. `index` is absent if the module exports the
   * corrected upgrade directly.
   */
  simulations: z
    .array(
      z.strictObject({ version: versionNumberSchema, index: z.int().min(0).optional(), calls: callsSchema.optional() })
    )
    .min(1)
    .max(64)
    .optional(),
  /**
   * Whether only the code changes and the contract stays the same. A compatible upgrade needs no simulation objects, because the object
   * serves calls to both versions (§6).
   */
  compatible: z.boolean(),
  /**
   * A list of what the upgrade adds to the contract, as text. Present only for an extension. An extension's module exports an ordinary
   * class without upgrade code. The state stays unchanged, and the host generates both simulation objects (§7).
   */
  adds: z.string().min(1).max(extensionDescriptionLengthMax).optional(),
  /**
   * `future` is the kind of simulation object that serves the new version before the upgrade. `past` is the kind that serves the old
   * version afterwards (R11). If both are omitted, a peer serves only the version that it runs.
   */
  future: z.enum(simulationModels).optional(),
  past: z.enum(simulationModels).optional(),
  /** How the new state is created; see `transformKinds`. */
  transform: z.enum(transformKinds),
  /**
   * The versions whose migrations this upgrade runs, in order. The list begins with versions from other release channels. It ends with this
   * version if this version has its own migration. Only Instar 0.3.0 writes this field, always together with `transform: 'whole'`.
   */
  migrations: z.array(versionNumberSchema).min(1).max(64).optional(),
  /**
   * How the state is stored; see {@link stateKinds}. Only programs use `directory` now, but in Instar 0.2.0 a class could use it too; see
   * `findRemovedFeature`.
   */
  state: z.enum(stateKinds),
  /**
   * Present if the new class is an external program that the peer starts. The module in `bundle` then contains only the contract and the
   * code that translates calls between versions.
   */
  program: programSchema.optional(),
  /** `os`: acknowledged changes survive a killed process. `disk`: they also survive a power failure. */
  durability: z.enum(['os', 'disk']),
  /**
   * How a peer can roll back from a trial, and what it loses (§8):
   *
   * - `exact`: only data that the old version cannot store is lost. The old state must stay up to date for this. It does in a twin upgrade,
   *   in an extension (`adds`), and in a `compatible` upgrade without a transform.
   * - `transform`: the upgrade's reverse transform rebuilds the old state. `loses` describes the lost data.
   * - `copy`: the state from before the upgrade is restored. Changes during the trial are lost.
   * - `none`: the peer cannot roll back.
   */
  back: z.enum(['exact', 'transform', 'copy', 'none']),
  /** What the reverse transform loses, described by the author (R22). Only with `back: 'transform'`. */
  loses: z.string().min(1).max(lossDescriptionLengthMax).optional(),
  /**
   * The names of the tables, columns or folders whose data the upgrade removes on purpose. Each peer first tests the upgrade on a copy of
   * its data, and does not upgrade if any other data is lost (R28).
   */
  drops: declaredLossesSchema.optional(),
  schedule: scheduleSchema,
  /** How long the new version's code must stay loaded without a failure before the peer accepts calls to that version (§2). */
  probationMs: durationUpToDaysSchema(1),
  /**
   * System requirements that the author declares for the upgrade. They apply in addition to those that the peer estimates from the size of
   * its state.
   */
  needs: systemRequirementsSchema.optional(),
  /** How long the new object must run without a crash before the upgrade is committed. */
  stableMs: durationUpToDaysSchema(1),
  /** The health checks that decide whether the trial succeeds (§15). If omitted, the defaults apply. */
  health: healthPolicySchema.optional(),
  /** When peers stop serving the previous version (§14). */
  retirement: z.strictObject({
    /** The previous version can be retired once it has received no call for this long. */
    quietMs: durationUpToDaysSchema(366),
    /**
     * After this date, a peer retires the previous version even if callers still use it. The peer delays the retirement only while it may
     * still roll back to that version.
     */
    notAfter: isoTimeSchema.optional()
  })
})

const updateSchema = z.strictObject({
  release: releaseNumberSchema,
  /** Maps each platform, such as `linux-x64`, to the id of the bundle that contains Instar's unpacked archive. */
  files: z.record(z.string().regex(/^[a-z0-9]{1,20}-[a-z0-9]{1,20}$/), hexDigestSchema),
  schedule: scheduleSchema,
  /** How long the release must run on trial before a peer commits it. */
  stableMs: durationUpToDaysSchema(1)
})

/** The schema of a descriptor. Add an entry to `descriptorFeatures` for each new field or value. */
export const descriptorSchema = z.strictObject({
  format: z.literal(1),
  network: hexDigestSchema,
  version: versionNumberSchema,
  /** The chain id of the previous version, at full length. In the first descriptor, this field is the network id. */
  previous: hexDigestSchema,
  title: z.string().min(1).max(200),
  /** The authors' text, followed by the git commit of the release; see `splitReleaseNotes`. */
  notes: z.string().max(4000),
  createdAt: isoTimeSchema,
  /** The releases of Instar that can run this version, for example `>=0.1.0` (§16). */
  runtime: z.string().regex(runtimeRequirementPattern),
  /**
   * Each key is a channel to which this version is released. Its value is the previous version in that channel (§4). Absent in a network
   * without channels, and in an update of Instar.
   */
  channels: z.record(channelNameSchema, versionNumberSchema).optional(),
  /** The versions from other release channels whose changes are included in this version. */
  includes: z.array(versionNumberSchema).min(1).max(64).optional(),
  /**
   * The bad versions that this version replaces, in descending order (§4). If the descriptor has no `channels`, these must be the versions
   * directly before this one, without a gap.
   */
  supersedes: z.array(versionNumberSchema).max(64),
  /**
   * Lists each superseded version from which at least one class has no upgrade to this version. A peer that has already committed a listed
   * version keeps running it (§4).
   */
  withoutUpgradeFrom: z.array(versionNumberSchema).min(1).max(64).optional(),
  /**
   * Set by `instar revert`, which undoes a bad version. If this descriptor contains no upgrade from the bad version, peers roll that
   * version back, even if they have already committed it. The value selects how:
   *
   * - `true`: with the bad version's reverse transform, or by returning to the old class of a twin upgrade.
   * - `snapshot`: by restoring a program's snapshot. The operator must approve this first.
   */
  reverts: z.literal([true, 'snapshot']).optional(),
  /** Present if the version is an update of Instar. Such a version changes no class. */
  instar: updateSchema.optional(),
  /** The migration steps of each program that has any; see `migrationStepsAtVersion`. */
  steps: z.array(migrationStepsSchema).min(1).max(64).optional(),
  classes: z.array(classUpgradeSchema).max(64)
})

/** The outline of a descriptor: the fields whose format and meaning never change, so that every release of Instar can read them (§16). */
const outlineSchema = descriptorSchema
  .pick({
    network: true,
    version: true,
    previous: true,
    title: true,
    createdAt: true,
    runtime: true,
    channels: true,
    supersedes: true
  })
  .strip()

/** An update of Instar itself: the release, its files, its schedule and the length of its trial. */
export type InstarUpdate = Readonly<z.infer<typeof updateSchema>>

/** How an upgrade changes one class. */
export type ClassUpgrade = Readonly<z.infer<typeof classUpgradeSchema>>
/** The signed document that defines one version: an upgrade of the service, or an update of Instar. */
export type Descriptor = Readonly<Omit<z.infer<typeof descriptorSchema>, 'classes'>> & {
  readonly classes: readonly ClassUpgrade[]
  /**
   * The hash of the complete descriptor. Present only if the peer holds just an outline. The peer then neither runs this version nor
   * upgrades to a later one.
   */
  readonly outlineOf?: string
}

const bounds = { bytesMax: descriptorBytesMax, depthMax: 12, itemsMax: 8192 }

/** Reads a descriptor from untrusted bytes. Checks its size, format, rules and canonical form. Never throws. */
export function parseDescriptor(bytes: Uint8Array): Verdict<Descriptor> {
  const json = parseBoundedJson(bytes, bounds)
  if (json.verdict !== 'accept') return json
  const parsed = descriptorSchema.safeParse(json.value)
  if (!parsed.success) return reject('NotADescriptor', z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 500))
  const descriptor: Descriptor = parsed.data
  if (sha256Hex(bytes) !== descriptorHash(descriptor)) {
    return reject('NotCanonical', 'the descriptor is not in canonical form')
  }
  const problem = validateDescriptor(descriptor)
  return problem === undefined ? accept(descriptor) : reject('NotADescriptor', problem)
}

/**
 * Like {@link parseDescriptor}, but also accepts a descriptor that this release of Instar cannot fully read. In that case it returns an
 * outline. The outline fills the version's position in the history, so that the peer can still receive later updates of Instar (§16).
 */
export function parseDescriptorOrOutline(bytes: Uint8Array): Verdict<Descriptor> {
  const whole = parseDescriptor(bytes)
  if (whole.verdict === 'accept') return whole
  const json = parseBoundedJson(bytes, bounds)
  const { data } = outlineSchema.safeParse(json.verdict === 'accept' ? json.value : undefined)
  return data !== undefined && hasValidSupersedes(data) ? accept(toDescriptorOutline(data, sha256Hex(bytes))) : whole
}

/**
 * Reduces a descriptor to its outline, which has no class upgrades.
 * @param hash the hash of the complete descriptor
 */
export function toDescriptorOutline(whole: z.infer<typeof outlineSchema>, hash: string): Descriptor {
  return { format: 1, ...outlineSchema.parse(whole), notes: '', classes: [], outlineOf: hash }
}

/** Encodes a descriptor as canonical JSON. Authors sign the hash of these bytes. */
export function encodeDescriptor(descriptor: Descriptor): Uint8Array {
  return toCanonicalJson(descriptor as unknown as Json)
}

/** Returns the SHA-256 hash of a descriptor as 64 hexadecimal digits. Trust documents and chain ids contain this hash. */
export function descriptorHash(descriptor: Descriptor): string {
  return descriptor.outlineOf ?? sha256Hex(encodeDescriptor(descriptor))
}

/** Returns all modules that a class upgrade refers to: the class module, then the scheduling functions. */
export function listUpgradeModules(upgrade: ClassUpgrade): readonly CodeRef[] {
  return [upgrade, ...listSchedulingFunctions(upgrade.schedule.strategy)]
}

/** Returns the ids of all bundles that a class upgrade names: its code, and a program's files for every platform. */
export function listUpgradeBundles(upgrade: ClassUpgrade): readonly string[] {
  return [...listUpgradeModules(upgrade), ...listProcessBundles(upgrade.program)].map(each => each.bundle)
}

/** Returns the ids of all bundles that a version names. */
export function listVersionBundles({ classes, instar }: Descriptor): readonly string[] {
  return [...classes.flatMap(listUpgradeBundles), ...Object.values(instar?.files ?? {})]
}

/** Returns the contracts that a class upgrade declares as called, either by the class or by its simulation objects. */
export function listCalledContracts({
  calls = [],
  simulationCalls = [],
  simulations = []
}: ClassUpgrade): NonNullable<ClassUpgrade['calls']> {
  return [...calls, ...simulationCalls, ...simulations.flatMap(each => each.calls ?? [])]
}

function hasValidSupersedes({ version, supersedes, channels }: z.infer<typeof outlineSchema>): boolean {
  if (channels !== undefined) {
    const bases = Object.values(channels)
    return (
      bases.length > 0 &&
      bases.every(each => each < version) &&
      supersedes.every((each, i) => each < (supersedes[i - 1] ?? version) && each > 1 && !bases.includes(each))
    )
  }

  return supersedes.every((each, i) => each === version - 1 - i && each > 1)
}

function validateDescriptor(descriptor: Descriptor): string | undefined {
  const { version, classes } = descriptor
  if (!hasValidSupersedes(descriptor))
    return descriptor.channels === undefined
      ? 'superseded versions must lie directly below this one, without a gap'
      : 'each channel must follow an earlier version that is not superseded'
  if (version === 1 && classes.some(each => each.oldClass !== undefined))
    return 'the genesis descriptor has no old classes'
  if (version === 1 && descriptor.previous !== descriptor.network)
    return 'the genesis descriptor names another network as its predecessor'
  const classProblem = classes
    .map(
      each =>
        validateVersionReferences(each, version) ??
        validateMigrations(each, version) ??
        validateStepsFolder(each, descriptor) ??
        validateTwin(each) ??
        validateExtension(each) ??
        validateExactRollback(each) ??
        validateRollbackLoss(each) ??
        validateSoakTime(each) ??
        validateProgramUpgrade(each) ??
        validateReplicatedUpgrade(each)
    )
    .find(problem => problem !== undefined)
  return (
    validateInstarUpdate(descriptor) ??
    validateChannels(descriptor) ??
    validateSourceVersions(descriptor) ??
    classProblem
  )
}

function validateInstarUpdate({ instar, classes, version, supersedes }: Descriptor): string | undefined {
  if (instar === undefined) return classes.length === 0 ? 'it changes neither a class nor Instar' : undefined
  if (version === 1 || classes.length + supersedes.length > 0)
    return 'an update of Instar cannot be the first version, change a class or supersede a version'
  const { strategy, beforeLast } = instar.schedule
  if (
    beforeLast !== undefined ||
    flattenStrategy(strategy).some(({ type }) => type === 'function' || type === 'afterClass')
  )
    return 'the schedule of an update of Instar cannot use a scheduling function, `afterClass` or `beforeLast`'
  return validateSoakTime({ ...instar, newClass: 'Instar' })
}

function validateMigrations(
  { newClass, migrations, compatible, transform }: ClassUpgrade,
  version: number
): string | undefined {
  if (migrations === undefined) return undefined
  const isInOrder = migrations.every((each, i) => each < (migrations[i + 1] ?? version + 1))
  return isInOrder && compatible && transform === 'whole'
    ? undefined
    : `the upgrade to ${newClass} can list only earlier migrations, in order, and must then keep its contract and have the transform \`whole\``
}

function validateStepsFolder({ newClass, program }: ClassUpgrade, { steps }: Descriptor): string | undefined {
  const files = Object.keys(steps?.find(each => each.className === newClass)?.files ?? {})
  return files.length > 0 && program?.migrations === undefined
    ? `${newClass} has steps, but no folder for them`
    : undefined
}

/** Whether a class upgrade to `version` has a state migration of its own, as opposed to only running the migrations of earlier versions. */
export function hasOwnMigration({ migrations, transform }: ClassUpgrade, version: number): boolean {
  return migrations?.includes(version) ?? transform !== 'none'
}

/**
 * Checks the version numbers that a class upgrade refers to. It may replace only simulation objects of earlier versions, and must not call
 * the contract of a later version.
 */
function validateVersionReferences(upgrade: ClassUpgrade, version: number): string | undefined {
  const { newClass, simulations = [] } = upgrade
  if (simulations.some(each => each.version >= version))
    return `the upgrade to ${newClass} can replace only the simulation objects of earlier versions`
  return listCalledContracts(upgrade).some(each => each.version > version)
    ? `${newClass} calls the contract of a later version`
    : undefined
}

/**
 * Checks that each trial (`stableMs`) lasts at least as long as the schedule's soak time (`soakMs`). The next roll-out stage begins when
 * the trials end, so with shorter trials it would begin too early.
 */
function validateSoakTime({
  newClass,
  schedule,
  stableMs
}: Pick<ClassUpgrade, 'newClass' | 'schedule' | 'stableMs'>): string | undefined {
  return stableMs < requiredSoakMs(schedule.strategy)
    ? `the trials of ${newClass} end before the soak time of its schedule: \`stableMs\` must be at least as long`
    : undefined
}

/**
 * Checks that the upgrade's settings suit an external program. The state must be a directory. A `migrate` command requires `transform:
 * 'whole'`, and a `reverse` command requires `back: 'transform'`.
 */
function validateProgramUpgrade({ newClass, program, state, transform, past, back }: ClassUpgrade): string | undefined {
  if (program === undefined) return undefined
  if (state !== 'directory') return `${newClass} is a program, so its state must be a directory`
  if (transform === 'mapping' || transform === 'entries' || past === 'shadowed')
    return `${newClass} is a program, so it can have no twin, no shadows and no transform by entries`
  if (program.migrate !== undefined && transform !== 'whole')
    return `the program ${newClass} has a migration, so its transform must be \`whole\``
  if (program.reverse !== undefined && back !== 'transform')
    return `the program ${newClass} has a reverse migration, but does not roll back by a transform`
  return undefined
}

/**
 * Checks the settings of a twin upgrade. Such an upgrade needs all three of `future: 'twin'`, `past: 'twin'` and `transform: 'mapping'`
 * (§8).
 */
function validateTwin({ newClass, future, past, transform, back }: ClassUpgrade): string | undefined {
  const parts = [future === 'twin', past === 'twin', transform === 'mapping']
  if (new Set(parts).size > 1)
    return `the upgrade to ${newClass} is only partly a twin: that needs a future and a past simulation object, and the transform \`mapping\``
  if (back !== 'exact' && back !== 'none' && parts[0] === true)
    return `the upgrade to ${newClass} is a twin: it rolls back exactly or not at all`
  return undefined
}

function validateExtension(upgrade: ClassUpgrade): string | undefined {
  const { oldClass, newClass, compatible, future, past, transform, back } = upgrade
  const isDerived = !compatible && future === 'direct' && past === 'direct'
  if (!isExtension(upgrade) || (isDerived && oldClass === newClass && transform === 'none' && back !== 'transform'))
    return undefined
  return `the upgrade to ${newClass} is an extension, so it needs the same class, a new contract, two direct simulation objects and no transform`
}

/**
 * Checks that an upgrade declares a lossless rollback (`back: 'exact'`) only if the old version's state stays up to date (§8). That is true
 * for twin upgrades, for extensions (`adds`), and for `compatible` upgrades without a transform.
 */
function validateExactRollback({ oldClass, newClass, back, ...upgrade }: ClassUpgrade): string | undefined {
  const isPossible = upgrade.transform === 'mapping' || (oldClass !== undefined && upgradeSharesState(upgrade))
  if (back !== 'exact' || isPossible) return undefined
  return `the upgrade to ${newClass} is neither a twin nor a compatible one without a transform, so it cannot roll back exactly`
}

/** Whether an upgrade is an extension. */
export function isExtension({ adds }: Pick<ClassUpgrade, 'adds'>): boolean {
  return adds !== undefined
}

/** Whether the old and the new class of an upgrade share the same state. Always true for a patch and for an extension. */
export function upgradeSharesState(upgrade: Pick<ClassUpgrade, 'compatible' | 'adds' | 'transform'>): boolean {
  return (upgrade.compatible || isExtension(upgrade)) && upgrade.transform === 'none'
}

/**
 * Whether a peer that is several versions behind can skip this upgrade without downloading its code (§14). Only a patch of a class can be
 * skipped, because it changes neither the contract nor the state. The exception is a patch that replaces simulation objects, because later
 * versions still use their code.
 */
export function canSkipUpgradeWhileCatchingUp(upgrade: ClassUpgrade): boolean {
  return canSkipBadUpgrade(upgrade) && !serviceTraitsOf(upgrade).convertsState
}

/**
 * Whether a peer may skip this upgrade if the version does not work at that peer (R4). Unlike `canSkipUpgradeWhileCatchingUp`, this check also
 * accepts a patch of an external program, unless the program is replicated.
 */
export function canSkipBadUpgrade(upgrade: ClassUpgrade): boolean {
  const { oldClass, newClass, simulations, compatible } = upgrade
  const isPatch = compatible && upgradeSharesState(upgrade) && oldClass === newClass
  return isPatch && simulations === undefined && !serviceTraitsOf(upgrade).isReplicated
}

/**
 * Whether a peer that has skipped some versions can apply this upgrade directly to its older state. That is not possible if the upgrade
 * converts a program's files, because the conversion expects the files of the immediately preceding release.
 */
export function canApplyAfterSkippedVersions(upgrade: ClassUpgrade): boolean {
  const { convertsState, takesSnapshot } = serviceTraitsOf(upgrade)
  return !convertsState || (takesSnapshot && upgrade.transform === 'none' && upgrade.back !== 'transform')
}

/** Checks that `loses` is set if the upgrade rolls back by a reverse transform, and absent otherwise (R22). */
function validateRollbackLoss({ oldClass, newClass, back, loses }: ClassUpgrade): string | undefined {
  if (back === 'transform' && oldClass === undefined)
    return `the class ${newClass} is new: there is nothing to roll back to`
  if ((back === 'transform') === (loses !== undefined)) return undefined
  return back === 'transform'
    ? `the upgrade to ${newClass} rolls back by a transform, so \`loses\` must say what that loses`
    : `the upgrade to ${newClass} contains \`loses\`, but does not roll back by a transform`
}
