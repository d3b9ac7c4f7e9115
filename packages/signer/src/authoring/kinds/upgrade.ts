import {
  appendVersion,
  baseOf,
  bundleBytes,
  bundleId,
  channelsOf,
  classesAt,
  codeOfUpgrade,
  descriptorHash,
  durationWords,
  encodeDescriptor,
  encodeManifest,
  endpointsOf,
  flawInHistory,
  InstarError,
  isDirect,
  isIntroducedInWaves,
  parseDescriptor,
  parseManifest,
  plural,
  sizeWords,
  sortSteps,
  sourceVersionOf,
  sourceVersionsOf,
  stateWords,
  stepWords,
  updateWords,
  upgradeWords,
  withRuntime,
  type ClassUpgrade,
  type Descriptor,
  type Endpoint,
  type Manifest,
  type Program,
  type Steps,
  type Verdict,
  type VersionLog
} from '@instar/core'
import * as z from 'zod'
import type { JsonObject } from '../../metadata/canonical.js'
import { readTargets, type TargetsMetadata } from '../../metadata/targets.js'
import { trustedUpgrades } from '../../trust/reading.js'
import type { TrustState } from '../../trust/state.js'
import { upgradeTargets } from '../bodies.js'
import { baseMissing, cannotPropose, type Frame, type BodyRules } from '../register.js'
import { strategyWords } from '../strategy-words.js'
import { describeVersions, knownTargets } from './targets.js'

/** The descriptor of the network's next version, and the manifests of its code bundles. */
export interface UpgradeChange {
  readonly descriptor: Descriptor
  readonly manifests: readonly Manifest[]
}

const manifestsMax = 64

export const upgradeKind: BodyRules<UpgradeChange> = {
  role: 'targets',
  next: nextTargets,
  describe: describeUpgrade,
  parse: parseUpgrade
}

/** Returns the next version number and the chain id of the latest version. A new descriptor must contain both. */
export function nextVersionFields({
  network,
  named
}: TrustState): Pick<Descriptor, 'network' | 'version' | 'previous'> {
  return { network, version: named.run.length + 1, previous: named.run.at(-1)?.chainId ?? network }
}

/**
 * Builds the next targets document from the current entries, any other versions that this peer knows (§6), and the new version.
 *
 * @throws InstarError NotTrusted if this peer lacks an earlier version, ProposalConflict if the version already exists or the network is
 * forked, BadInput if the manifests do not match the descriptor
 */
function nextTargets(trusted: TrustState, change: UpgradeChange, { base, version, expires }: Frame): JsonObject {
  if (base === undefined) throw baseMissing('targets')
  if (trusted.targets === undefined) {
    throw new InstarError(
      'NotTrusted',
      'A rotation of the authors’ keys has invalidated the targets document, so no document lists the versions of the network: sign the targets again first (instar network renew --role targets).'
    )
  }
  const { descriptor, manifests } = change
  assertDescriptorFits(descriptor, trusted)
  assertManifestsFit(descriptor, manifests)
  const bytes = encodeDescriptor(descriptor)
  const added = [descriptor.version, { hash: descriptorHash(descriptor), byteLength: bytes.byteLength }] as const
  return {
    ...base.signed,
    version,
    expires,
    targets: { ...knownTargets(trusted, base.signed), ...upgradeTargets([added]) }
  }
}

function assertDescriptorFits(descriptor: Descriptor, trusted: TrustState): void {
  const { version } = descriptor
  const place = nextVersionFields(trusted)
  if (descriptor.network !== trusted.network)
    throw new InstarError('WrongNetwork', 'The descriptor belongs to another network.')
  const [fork] = trusted.named.forks
  if (fork !== undefined) {
    throw new InstarError(
      'ProposalConflict',
      `Version ${fork.version} is forked: no version can follow it until the root role decides (instar network resolve ${fork.version}).`
    )
  }
  if (version < place.version) {
    throw new InstarError(
      'ProposalConflict',
      `Version ${version} exists already: build the upgrade as version ${place.version}.`,
      { detail: { version, next: place.version } }
    )
  }
  if (version > place.version)
    throw cannotPropose(`its descriptor skips to version ${version}, the next one is ${place.version}`)
  if (descriptor.previous !== place.previous)
    throw cannotPropose(`its descriptor follows version ${version - 1} of another history`)
  accepted(parseDescriptor(encodeDescriptor(descriptor)))
  const { runtime } = withRuntime(descriptor)
  if (runtime !== descriptor.runtime) throw cannotPropose(`its descriptor must name the runtime ${runtime}`)
  const log = trustedLog(trusted)
  const flaw = flawInHistory(log, descriptor)
  if (flaw !== undefined) throw cannotPropose(flaw)
  for (const sourceVersion of sourceVersionsOf(descriptor)) assertClassesFit(descriptor, sourceVersion, log)
}

function assertClassesFit({ version, classes }: Descriptor, sourceVersion: number, log: VersionLog): void {
  const left = new Set(classesAt(log, sourceVersion).keys())
  const here = classes.filter(each => sourceVersionOf(each, version) === sourceVersion)
  const at = sourceVersion === version - 1 ? 'the network' : `version ${sourceVersion}`
  for (const { oldClass } of here) {
    if (oldClass !== undefined && !left.delete(oldClass))
      throw cannotPropose(`it upgrades ${oldClass}, which ${at} does not have`)
  }
  const taken = here.find(each => left.has(each.newClass))
  if (taken !== undefined)
    throw cannotPropose(`it adds the class ${taken.newClass}, but ${at} has a class of that name already`)
}

function trustedLog(trusted: TrustState): VersionLog {
  const upgrades = trustedUpgrades(trusted)
  if (upgrades.length < trusted.named.run.length) {
    throw new InstarError(
      'NotTrusted',
      `The descriptor of version ${upgrades.length + 1} has not arrived here yet: let this peer catch up with the network first.`
    )
  }
  return upgrades.reduce<VersionLog>((log, { version, descriptorBytes }) => {
    const parsed = parseDescriptor(descriptorBytes)
    if (parsed.verdict === 'accept') return appendVersion(log, parsed.value)
    throw new InstarError('OtherRelease', `This command cannot read version ${version}: update Instar here.`)
  }, [])
}

/**
 * Checks that there is exactly one manifest for each code bundle, and that the bundle contains its entry file.
 *
 * @throws InstarError BadInput
 */
function assertManifestsFit(descriptor: Descriptor, manifests: readonly Manifest[]): void {
  const byId = new Map(manifests.map(each => [bundleId(each), each]))
  const code = descriptor.classes.flatMap(each => codeOfUpgrade(each).map(ref => ({ ...ref, newClass: each.newClass })))
  for (const { newClass, bundle, entry } of code) {
    const manifest = byId.get(bundle)
    if (manifest === undefined)
      throw cannotPropose(`the manifest of the bundle of ${newClass} (${bundle.slice(0, 8)}) is missing`)
    if (!manifest.files.some(file => file.path === entry))
      throw cannotPropose(`the bundle of ${newClass} has no file ${entry}`)
  }
  const named = new Set(code.map(each => each.bundle))
  if (byId.size !== named.size || byId.size !== manifests.length)
    throw cannotPropose('there are manifests that its descriptor does not name')
}

const changeSchema = z.strictObject({
  descriptor: z.record(z.string(), z.unknown()),
  manifests: z.array(z.unknown()).max(manifestsMax)
})

function parseUpgrade(value: unknown): UpgradeChange {
  const { descriptor, manifests } = changeSchema.parse(value)
  const change = {
    descriptor: accepted(parseDescriptor(encodeDescriptor(descriptor as unknown as Descriptor))),
    manifests: manifests.map(each => accepted(parseManifest(encodeManifest(each as Manifest))))
  }
  assertManifestsFit(change.descriptor, change.manifests)
  return change
}

function accepted<T>(verdict: Verdict<T>): T {
  if (verdict.verdict === 'accept') return verdict.value
  throw cannotPropose(`its descriptor or a manifest is malformed, ${verdict.detail}`)
}

function describeUpgrade(trusted: TrustState, change: UpgradeChange, body: JsonObject): readonly string[] {
  const { descriptor } = change
  const others = (upgrades: TargetsMetadata['upgrades']) =>
    new Map([...upgrades].filter(([version]) => version !== descriptor.version))
  return [
    `version ${descriptor.version} "${descriptor.title}" of network ${trusted.network.slice(0, 8)}`,
    `created ${descriptor.createdAt}, for Instar ${descriptor.runtime}`,
    ...describeChannels(descriptor),
    ...(descriptor.supersedes.length === 0 ? [] : [describeSuperseding(descriptor)]),
    ...(descriptor.withoutUpgradeFrom ?? []).map(sourceVersion => describeMissingUpgrade(sourceVersion, descriptor)),
    ...descriptor.classes.flatMap(each => describeClass(each, change)),
    ...(descriptor.steps ?? []).flatMap(describeSteps),
    ...describeUpdate(descriptor),
    ...(descriptor.notes === '' ? [] : [`notes: ${descriptor.notes}`]),
    ...describeVersions(
      trusted,
      others(trusted.targets?.model.upgrades ?? new Map()),
      others(readTargets(body).upgrades)
    )
  ]
}

function describeChannels(descriptor: Descriptor): readonly string[] {
  const { channels, includes = [] } = descriptor
  return [
    ...(channels === undefined
      ? []
      : channelsOf(descriptor).map(each => `for the channel ${each}, after version ${baseOf(descriptor, each)}`)),
    ...includes.map(each => `contains the changes of version ${each}`)
  ]
}

function describeSteps({
  className,
  files,
  gone,
  accepted,
  had
}: Steps & { readonly className: string }): readonly string[] {
  const line = (names: readonly string[], words: string) =>
    names.length === 0 ? [] : [`  ${words} ${stepWords(names)}`]
  return [
    `MIGRATIONS of ${className}: a peer runs each needed step that has not yet run on its data`,
    ...line(sortSteps(Object.keys(files)), 'has and needs'),
    ...line(gone, 'needs from earlier releases'),
    ...line(accepted, 'also reads data that was converted by'),
    ...Object.entries(had).map(([file, earlier]) => `  ${file} does NOT run on data on which ${earlier} has run`)
  ]
}

function describeUpdate({ instar, createdAt }: Descriptor): readonly string[] {
  if (instar === undefined) return []
  const { release, files, schedule } = instar
  const words = updateWords(instar)
  const latest = durationWords(Math.max(0, Date.parse(schedule.deadline) - Date.parse(createdAt)), 'exact')
  return [
    `UPDATES INSTAR to ${release}: at each peer that has opted in, this code runs OUTSIDE the sandbox, with all rights of the peer's user`,
    ...Object.entries(files).map(([platform, bundle]) => `  files (${platform}): bundle ${bundle}`),
    `  schedule: ${strategyWords(schedule.strategy)}; at the latest ${latest} after a peer is ready, spread over ${durationWords(schedule.deadlineSpreadMs, 'exact')}`,
    `  trial: ${words.health}`,
    `  rollback: ${words.back}`
  ]
}

function describeClass(upgrade: ClassUpgrade, { manifests, descriptor }: UpgradeChange): readonly string[] {
  const { oldClass, newClass, bundle, entry } = upgrade
  const latest = (time: string): string =>
    `at the latest ${durationWords(Math.max(0, Date.parse(time) - Date.parse(descriptor.createdAt)), 'exact')} after a peer is ready`
  const manifest = manifests.find(each => bundleId(each) === bundle)
  const size =
    manifest === undefined
      ? 'of unknown size'
      : `${bundleBytes(manifest)} bytes in ${plural(manifest.files.length, 'file')}`
  return [
    `${oldClass === undefined ? `adds class ${newClass}` : `upgrades class ${oldClass} → ${newClass}`}${describeSourceVersion(upgrade, descriptor)}`,
    `  code: ${entry} in bundle ${bundle}, ${size}`,
    ...(upgrade.migrations ?? [])
      .filter(each => each < descriptor.version)
      .map(each => `  first runs the MIGRATION of version ${each}, with the code of that version`),
    ...(upgrade.calls ?? []).map(each => `  calls the contract of ${each.className} from version ${each.version}`),
    ...(upgrade.simulations ?? []).map(
      each => `  replaces the past simulation object of the upgrade to version ${each.version}`
    ),
    ...(upgrade.program === undefined ? [] : describeProgram(upgrade.program)),
    ...(oldClass === undefined ? [`  state: ${stateWords(upgrade)}`] : costs(upgrade, descriptor)),
    `  schedule: ${strategyWords(upgrade.schedule.strategy)}; ${latest(upgrade.schedule.deadline)}, spread over ${durationWords(upgrade.schedule.deadlineSpreadMs, 'exact')}`,
    ...describeLastMember(upgrade),
    ...(oldClass === undefined ? [] : introduction(upgrade)),
    `  the previous version is retired after ${durationWords(upgrade.retirement.quietMs, 'exact')} without calls${upgrade.retirement.notAfter === undefined ? '' : `, ${latest(upgrade.retirement.notAfter)}`}`
  ]
}

function describeLastMember({ schedule: { beforeLast } }: ClassUpgrade): readonly string[] {
  if (beforeLast === undefined) return []
  const wait =
    beforeLast === 'approval'
      ? "for its operator's approval"
      : `until the others have been up for ${durationWords(beforeLast, 'exact')}`
  return [`  the last member of each group waits ${wait}`]
}

/** Lists every field of a program. Values are shown as JSON, so that the signer sees where each argument begins and ends. */
function describeProgram({ endpoints, processes = {}, ...main }: Program): readonly string[] {
  return [
    "  PROGRAM: its commands run in each peer's sandbox, or without one with all rights of the peer's user",
    ...describeCommands(main),
    ...(endpoints === undefined ? [] : describeEndpoints(endpointsOf({ endpoints }), main.overlap === true)),
    ...describeFiles(main),
    ...Object.entries(processes).flatMap(([name, process]) => [
      `    process ${name}:`,
      ...[...describeCommands(process), ...describeFiles(process)].map(line => `  ${line}`)
    ])
  ]
}

type Process = NonNullable<Program['processes']>[string]

function describeCommands({ files: _files, run, ...others }: Process): readonly string[] {
  return Object.entries({ run, ...others }).map(([name, value]) => `    ${name}: ${JSON.stringify(value)}`)
}

function describeFiles({ files = {} }: Process): readonly string[] {
  return Object.entries(files).map(([platform, bundle]) => `    files (${platform}): bundle ${bundle}`)
}

function describeEndpoints(endpoints: readonly Endpoint[], mayOverlap: boolean): readonly string[] {
  if (endpoints.length === 0) return ['    endpoints: none']
  return endpoints.map(({ name, kind, port, process, openTo = [], ready = 'port' }) => {
    const byDefault = kind === 'udp' ? 'NOT checked' : 'must be open'
    const check = ready === 'port' ? byDefault : `check ${JSON.stringify(ready)}`
    const waiting = `callers wait during a switch${mayOverlap ? ' without an overlap' : ''}`
    const callers = isDirect({ kind }) ? 'callers FAIL during a switch' : waiting
    const members = openTo.length === 0 ? '' : `; open to the members of ${openTo.join(', ')}`
    return `    endpoint ${name}: ${kind}${port === undefined ? '' : ` on port ${port}`}${process === undefined ? '' : ` of ${process}`}, ${check}; ${callers}${members}`
  })
}

function costs(upgrade: ClassUpgrade, { version }: Descriptor): readonly string[] {
  const old = `version ${sourceVersionOf(upgrade, version)}`
  const words = upgradeWords(upgrade, { old, new: `version ${version}` })
  return [
    ...(upgrade.compatible
      ? [`  calls: ${words.before}`]
      : [`  before the upgrade: ${words.before}`, `  after it: ${words.after}`]),
    `  state: ${words.state}`,
    ...(words.drops === undefined ? [] : [`  ${words.drops}`]),
    `  rollback: ${words.back}`,
    `  trial: ${words.health}`
  ]
}

/** Describes which faulty versions this upgrade supersedes, and the upgrade path for peers that run those versions (§4). */
function describeSuperseding({ version, supersedes }: Descriptor): string {
  const list = supersedes.toReversed().join(', ')
  return `REPAIRS ${supersedes.length === 1 ? 'version' : 'versions'} ${list}: no peer upgrades to ${supersedes.length === 1 ? 'it' : 'them'} any more; peers that run one upgrade from it to version ${version}, and all others skip ${supersedes.length === 1 ? 'it' : 'them'}`
}

function describeMissingUpgrade(sourceVersion: number, { reverts }: Descriptor): string {
  if (reverts === 'snapshot')
    return `REVERTS version ${sourceVersion}: a program that has committed it returns to its SNAPSHOT once its operator approves, and then LACKS all newer writes, which are set aside; other classes roll back by their reverse transform or twin`
  return reverts
    ? `REVERTS version ${sourceVersion}: peers that have committed it roll back as soon as their groups allow, by its reverse transform, by its twin or on the state of an extension, and LOSE what such a rollback loses`
    : `has NO upgrade from version ${sourceVersion}: a peer that has committed it stays there until a later repair has one`
}

function describeSourceVersion(upgrade: ClassUpgrade, descriptor: Descriptor): string {
  return sourceVersionsOf(descriptor).length === 1
    ? ''
    : `, for peers that run version ${sourceVersionOf(upgrade, descriptor.version)}`
}

/** Describes how quickly peers start serving the new version, and the version's system requirements (§2b). */
function introduction(upgrade: ClassUpgrade): readonly string[] {
  const { probationMs, future, needs } = upgrade
  const pace = isIntroducedInWaves(upgrade)
    ? `in waves, each with a probation of ${durationWords(probationMs, 'exact')}`
    : 'by all peers AT ONCE: no peer tries it first'
  const requirements = [
    ...(needs?.diskBytes === undefined ? [] : [`${sizeWords(needs.diskBytes)} of free disk`]),
    ...(needs?.memoryMiB === undefined ? [] : [`${needs.memoryMiB} MiB of free memory`]),
    ...(needs?.pauseMs === undefined
      ? []
      : [`a pause of up to ${durationWords(needs.pauseMs, 'exact')}, in which calls may FAIL`]),
    ...(needs?.platforms === undefined ? [] : [`one of the platforms ${needs.platforms.join(', ')}`]),
    ...(needs?.node === undefined ? [] : [`Node ${needs.node}`])
  ]
  return [
    ...(future === undefined ? [] : [`  introduced ${pace}`]),
    ...(requirements.length === 0 ? [] : [`  needs ${requirements.join(', ')}`])
  ]
}
