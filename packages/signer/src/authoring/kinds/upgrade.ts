import {
  appendVersion,
  bundleId,
  classesAt,
  codeOfUpgrade,
  descriptorHash,
  encodeDescriptor,
  encodeManifest,
  flawInHistory,
  InstarError,
  parseDescriptor,
  parseManifest,
  sourceVersionOf,
  sourceVersionsOf,
  withRuntime,
  type Descriptor,
  type Manifest,
  type Verdict,
  type VersionLog
} from '@instar/core'
import * as z from 'zod'
import { field, isObject, type JsonObject } from '../../metadata/canonical.js'
import { upgradePath } from '../../metadata/targets.js'
import { trustedUpgrades } from '../../trust/reading.js'
import type { TrustState } from '../../trust/state.js'
import { upgradeTargets } from '../bodies.js'
import { baseMissing, cannotPropose, type Frame, type BodyRules } from '../register.js'

/** The descriptor of the network's next version, and the manifests of its code bundles. */
export interface UpgradeChange {
  readonly descriptor: Descriptor
  readonly manifests: readonly Manifest[]
}

const manifestsMax = 64

export const upgradeKind: BodyRules<UpgradeChange> = {
  role: 'targets',
  next: nextTargets,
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

/** Returns a targets document's entries plus any other versions that this peer knows. Omits versions rejected by a fork decision. */
export function knownTargets({ named, targets }: TrustState, signed: JsonObject): JsonObject {
  const before = field(signed, 'targets')
  const known = named.run.map(each => [each.version, each] as const)
  const { run, decisions } = named
  // When the root resolves a fork by rejecting both descriptors, that version and all later versions become invalid.
  const end = Math.min(...[...decisions.keys()].filter(version => version > run.length))
  const versions = [...(targets?.model.upgrades.keys() ?? [])]
  const lost = new Set(versions.filter(version => decisions.has(version) || version >= end).map(upgradePath))
  const kept = Object.entries(isObject(before) ? before : {}).filter(([path]) => !lost.has(path))
  return { ...Object.fromEntries(kept), ...upgradeTargets(known) }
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
