import {
  appendVersion,
  channelsOf,
  classesAtVersion,
  computeBundleId,
  describeClassUpgrade,
  describeInstarUpdate,
  describeStateStorage,
  descriptorHash,
  encodeBundleManifest,
  encodeDescriptor,
  endpointsOf,
  formatCount,
  formatDuration,
  formatMigrationStepNames,
  formatSize,
  InstarError,
  isDirectEndpoint,
  isIntroducedInWaves,
  listUpgradeModules,
  parseBundleManifest,
  parseDescriptor,
  previousVersionInChannel,
  sortMigrationStepNames,
  sourceVersionOf,
  sourceVersionsOf,
  splitReleaseNotes,
  totalBundleBytes,
  validateDescriptorHistory,
  withMinimumInstarVersion,
  type BundleManifest,
  type ClassUpgrade,
  type Descriptor,
  type Endpoint,
  type MigrationSteps,
  type Program,
  type Verdict,
  type VersionLog
} from '@instar/formats'
import * as z from 'zod'
import type { JsonObject } from '../../metadata/canonical-json.js'
import { readTargetsMetadata, type TargetsMetadata } from '../../metadata/targets.js'
import { listTrustedUpgrades } from '../../trust/trust-queries.js'
import type { TrustState } from '../../trust/state.js'
import { toUpgradeTargetsJson } from '../document-bodies.js'
import {
  baseDocumentMissingError,
  invalidProposalChangeError,
  type NextDocumentHeader,
  type ProposalRules
} from '../proposal-rules.js'
import { describeStrategy } from '../describe-strategy.js'
import { describeVersionListChanges, mergeKnownVersionsIntoTargets } from './targets.js'

/** The descriptor of the network's next version, and the manifests of its code bundles. */
export interface UpgradeChange {
  readonly descriptor: Descriptor
  readonly manifests: readonly BundleManifest[]
}

const manifestsMax = 64

export const upgradeProposalRules: ProposalRules<UpgradeChange> = {
  role: 'targets',
  next: buildNextTargetsBody,
  describe: describeUpgrade,
  warn: describeChangesOfOtherVersions,
  parse: parseUpgrade
}

/** Returns the next version number and the latest version's chain id. A new descriptor must contain both. */
export function buildNextDescriptorHeader({
  network,
  named
}: TrustState): Pick<Descriptor, 'network' | 'version' | 'previous'> {
  return { network, version: named.run.length + 1, previous: named.run.at(-1)?.chainId ?? network }
}

/**
 * Builds the next targets document from the current entries, any other versions that this peer knows (§6), and the new version.
 *
 * @throws InstarError NotTrusted if this peer lacks an earlier version, ProposalConflict if the version already exists or a version is
 *   forked, BadInput if the manifests do not match the descriptor
 */
function buildNextTargetsBody(
  trusted: TrustState,
  change: UpgradeChange,
  { base, version, expires }: NextDocumentHeader
): JsonObject {
  if (base === undefined) throw baseDocumentMissingError('targets')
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
    targets: { ...mergeKnownVersionsIntoTargets(trusted, base.signed), ...toUpgradeTargetsJson([added]) }
  }
}

function assertDescriptorFits(descriptor: Descriptor, trusted: TrustState): void {
  const { version } = descriptor
  const next = buildNextDescriptorHeader(trusted)
  if (descriptor.network !== trusted.network)
    throw new InstarError('WrongNetwork', 'The descriptor belongs to another network.')
  const [fork] = trusted.named.forks
  if (fork !== undefined) {
    throw new InstarError(
      'ProposalConflict',
      `Version ${fork.version} is forked: no version can follow it until the root role decides (instar network resolve ${fork.version}).`
    )
  }
  if (version < next.version) {
    throw new InstarError(
      'ProposalConflict',
      `Version ${version} exists already: build the upgrade as version ${next.version}.`,
      { detail: { version, next: next.version } }
    )
  }
  if (version > next.version)
    throw invalidProposalChangeError(`its descriptor skips to version ${version}, the next one is ${next.version}`)
  if (descriptor.previous !== next.previous)
    throw invalidProposalChangeError(`its descriptor follows version ${version - 1} of another history`)
  unwrapVerdict(parseDescriptor(encodeDescriptor(descriptor)))
  const { runtime } = withMinimumInstarVersion(descriptor)
  if (runtime !== descriptor.runtime)
    throw invalidProposalChangeError(`its descriptor must name the runtime ${runtime}`)
  const log = buildTrustedVersionLog(trusted)
  const problem = validateDescriptorHistory(log, descriptor)
  if (problem !== undefined) throw invalidProposalChangeError(problem)
  for (const sourceVersion of sourceVersionsOf(descriptor)) assertClassesFit(descriptor, sourceVersion, log)
}

function assertClassesFit({ version, classes }: Descriptor, sourceVersion: number, log: VersionLog): void {
  const left = new Set(classesAtVersion(log, sourceVersion).keys())
  const here = classes.filter(each => sourceVersionOf(each, version) === sourceVersion)
  const at = sourceVersion === version - 1 ? 'the network' : `version ${sourceVersion}`
  for (const { oldClass } of here) {
    if (oldClass !== undefined && !left.delete(oldClass))
      throw invalidProposalChangeError(`it upgrades ${oldClass}, which ${at} does not have`)
  }
  const taken = here.find(each => left.has(each.newClass))
  if (taken !== undefined)
    throw invalidProposalChangeError(`it adds the class ${taken.newClass}, but ${at} has a class of that name already`)
}

function buildTrustedVersionLog(trusted: TrustState): VersionLog {
  const upgrades = listTrustedUpgrades(trusted)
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
function assertManifestsFit(descriptor: Descriptor, manifests: readonly BundleManifest[]): void {
  const byId = new Map(manifests.map(each => [computeBundleId(each), each]))
  const code = descriptor.classes.flatMap(each =>
    listUpgradeModules(each).map(ref => ({ ...ref, newClass: each.newClass }))
  )
  for (const { newClass, bundle, entry } of code) {
    const manifest = byId.get(bundle)
    if (manifest === undefined)
      throw invalidProposalChangeError(`the manifest of the bundle of ${newClass} (${bundle.slice(0, 8)}) is missing`)
    if (!manifest.files.some(file => file.path === entry))
      throw invalidProposalChangeError(`the bundle of ${newClass} has no file ${entry}`)
  }
  const named = new Set(code.map(each => each.bundle))
  if (byId.size !== named.size || byId.size !== manifests.length)
    throw invalidProposalChangeError('there are manifests that its descriptor does not name')
}

const changeSchema = z.strictObject({
  descriptor: z.record(z.string(), z.unknown()),
  manifests: z.array(z.unknown()).max(manifestsMax)
})

function parseUpgrade(value: unknown): UpgradeChange {
  const { descriptor, manifests } = changeSchema.parse(value)
  const change = {
    descriptor: unwrapVerdict(parseDescriptor(encodeDescriptor(descriptor as unknown as Descriptor))),
    manifests: manifests.map(each => unwrapVerdict(parseBundleManifest(encodeBundleManifest(each as BundleManifest))))
  }
  assertManifestsFit(change.descriptor, change.manifests)
  return change
}

function unwrapVerdict<T>(verdict: Verdict<T>): T {
  if (verdict.verdict === 'accept') return verdict.value
  throw invalidProposalChangeError(`its descriptor or a manifest is malformed, ${verdict.detail}`)
}

function describeUpgrade(trusted: TrustState, change: UpgradeChange, body: JsonObject): readonly string[] {
  const { descriptor } = change
  const { text: notes, source, isUnchecked } = splitReleaseNotes(descriptor.notes)
  return [
    `version ${descriptor.version} "${descriptor.title}" of network ${trusted.network.slice(0, 8)}`,
    `created ${descriptor.createdAt}, for Instar ${descriptor.runtime}`,
    ...describeChannels(descriptor),
    ...(descriptor.supersedes.length === 0 ? [] : [describeSuperseding(descriptor)]),
    ...(descriptor.withoutUpgradeFrom ?? []).map(sourceVersion => describeMissingUpgrade(sourceVersion, descriptor)),
    ...descriptor.classes.flatMap(each => describeClass(each, change)),
    ...(descriptor.steps ?? []).flatMap(describeSteps),
    ...describeUpdate(descriptor),
    ...(notes === '' ? [] : [`notes: ${notes}`]),
    ...(source === undefined
      ? []
      : [
          `source, as the author claims: commit ${source.commit}, ${source.isClean ? 'without' : 'WITH'} uncommitted changes`
        ]),
    ...(isUnchecked ? ['check: SKIPPED by the author with --no-check'] : []),
    ...describeChangesOfOtherVersions(trusted, change, body)
  ]
}

function describeChangesOfOtherVersions(
  trusted: TrustState,
  { descriptor }: UpgradeChange,
  body: JsonObject
): readonly string[] {
  const others = (upgrades: TargetsMetadata['upgrades']) =>
    new Map([...upgrades].filter(([version]) => version !== descriptor.version))
  return describeVersionListChanges(
    trusted,
    others(trusted.targets?.model.upgrades ?? new Map()),
    others(readTargetsMetadata(body).upgrades)
  )
}

function describeChannels(descriptor: Descriptor): readonly string[] {
  const { channels, includes = [] } = descriptor
  return [
    ...(channels === undefined
      ? []
      : channelsOf(descriptor).map(
          each => `for the channel ${each}, after version ${previousVersionInChannel(descriptor, each)}`
        )),
    ...includes.map(each => `contains the changes of version ${each}`)
  ]
}

function describeSteps({
  className,
  files,
  gone,
  accepted,
  had
}: MigrationSteps & { readonly className: string }): readonly string[] {
  const line = (names: readonly string[], text: string) =>
    names.length === 0 ? [] : [`  ${text} ${formatMigrationStepNames(names)}`]
  return [
    `MIGRATIONS of ${className}: a peer runs each needed step that has not yet run on its data`,
    ...line(sortMigrationStepNames(Object.keys(files)), 'has and needs'),
    ...line(gone, 'needs from earlier releases'),
    ...line(accepted, 'also reads data that was converted by'),
    ...Object.entries(had).map(([file, earlier]) => `  ${file} does NOT run on data on which ${earlier} has run`)
  ]
}

function describeUpdate({ instar, createdAt }: Descriptor): readonly string[] {
  if (instar === undefined) return []
  const { release, files, schedule } = instar
  const text = describeInstarUpdate(instar)
  const latest = formatDuration(Math.max(0, Date.parse(schedule.deadline) - Date.parse(createdAt)), 'exact')
  return [
    `UPDATES INSTAR to ${release}: at each peer that has opted in, this code runs OUTSIDE the sandbox, with all rights of the peer's user`,
    ...Object.entries(files).map(([platform, bundle]) => `  files (${platform}): bundle ${bundle}`),
    `  schedule: ${describeStrategy(schedule.strategy)}; at the latest ${latest} after a peer is ready, spread over ${formatDuration(schedule.deadlineSpreadMs, 'exact')}`,
    `  trial: ${text.health}`,
    `  rollback: ${text.back}`
  ]
}

function describeClass(upgrade: ClassUpgrade, { manifests, descriptor }: UpgradeChange): readonly string[] {
  const { oldClass, newClass, bundle, entry } = upgrade
  const latest = (time: string): string =>
    `at the latest ${formatDuration(Math.max(0, Date.parse(time) - Date.parse(descriptor.createdAt)), 'exact')} after a peer is ready`
  const manifest = manifests.find(each => computeBundleId(each) === bundle)
  const size =
    manifest === undefined
      ? 'of unknown size'
      : `${totalBundleBytes(manifest)} bytes in ${formatCount(manifest.files.length, 'file')}`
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
    ...(oldClass === undefined
      ? [`  state: ${describeStateStorage(upgrade)}`]
      : describeUpgradeImpact(upgrade, descriptor)),
    `  schedule: ${describeStrategy(upgrade.schedule.strategy)}; ${latest(upgrade.schedule.deadline)}, spread over ${formatDuration(upgrade.schedule.deadlineSpreadMs, 'exact')}`,
    ...describeLastMember(upgrade),
    ...(oldClass === undefined ? [] : describeIntroduction(upgrade)),
    `  the previous version is retired after ${formatDuration(upgrade.retirement.quietMs, 'exact')} without calls${upgrade.retirement.notAfter === undefined ? '' : `, ${latest(upgrade.retirement.notAfter)}`}`
  ]
}

function describeLastMember({ schedule: { beforeLast } }: ClassUpgrade): readonly string[] {
  if (beforeLast === undefined) return []
  const wait =
    beforeLast === 'approval'
      ? "for its operator's approval"
      : `until the others have been up for ${formatDuration(beforeLast, 'exact')}`
  return [`  the last member of each group waits ${wait}`]
}

/** Lists every field of a program's definition. Values are shown as JSON, so that the signer sees where each argument begins and ends. */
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
    const callers = isDirectEndpoint({ kind }) ? 'callers FAIL during a switch' : waiting
    const members = openTo.length === 0 ? '' : `; open to the members of ${openTo.join(', ')}`
    return `    endpoint ${name}: ${kind}${port === undefined ? '' : ` on port ${port}`}${process === undefined ? '' : ` of ${process}`}, ${check}; ${callers}${members}`
  })
}

function describeUpgradeImpact(upgrade: ClassUpgrade, { version }: Descriptor): readonly string[] {
  const old = `version ${sourceVersionOf(upgrade, version)}`
  const text = describeClassUpgrade(upgrade, { old, new: `version ${version}` })
  return [
    ...(upgrade.compatible
      ? [`  calls: ${text.before}`]
      : [`  before the upgrade: ${text.before}`, `  after it: ${text.after}`]),
    `  state: ${text.state}`,
    ...(text.drops === undefined ? [] : [`  ${text.drops}`]),
    `  rollback: ${text.back}`,
    `  trial: ${text.health}`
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

/** Describes whether peers start serving the new version in waves or all at once, and lists the version's system requirements (§2b). */
function describeIntroduction(upgrade: ClassUpgrade): readonly string[] {
  const { probationMs, future, needs } = upgrade
  const pace = isIntroducedInWaves(upgrade)
    ? `in waves, each with a probation of ${formatDuration(probationMs, 'exact')}`
    : 'by all peers AT ONCE: no peer tries it first'
  const requirements = [
    ...(needs?.diskBytes === undefined ? [] : [`${formatSize(needs.diskBytes)} of free disk`]),
    ...(needs?.memoryMiB === undefined ? [] : [`${needs.memoryMiB} MiB of free memory`]),
    ...(needs?.pauseMs === undefined
      ? []
      : [`a pause of up to ${formatDuration(needs.pauseMs, 'exact')}, in which calls may FAIL`]),
    ...(needs?.platforms === undefined ? [] : [`one of the platforms ${needs.platforms.join(', ')}`]),
    ...(needs?.node === undefined ? [] : [`Node ${needs.node}`])
  ]
  return [
    ...(future === undefined ? [] : [`  introduced ${pace}`]),
    ...(requirements.length === 0 ? [] : [`  needs ${requirements.join(', ')}`])
  ]
}
