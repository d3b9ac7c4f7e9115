import { accept, messageOf, reject, type Verdict } from '@instar/core'
import type { JsonObject } from '../metadata/canonical.js'
import type { RoleKeys } from '../metadata/role-keys.js'
import { meetsThreshold, type RepositoryKeys } from './delegation.js'
import { readRepositoryDocument, type RepositoryDocument } from './envelope.js'
import type { TopLevelRole } from './limits.js'
import { matchFile } from './meta-file.js'
import {
  readRootModel,
  readSnapshotModel,
  readTargetsModel,
  readTimestampModel,
  type RootModel,
  type SnapshotModel,
  type TargetsModel,
  type TimestampModel
} from './models.js'

export interface Trusted<Model> extends Pick<RepositoryDocument, 'version' | 'expiresMs' | 'bytes'> {
  readonly model: Model
}

export type TrustedRoot = Trusted<RootModel>
export type TrustedTimestamp = Trusted<TimestampModel>
export type TrustedSnapshot = Trusted<SnapshotModel>
export type TrustedTargets = Trusted<TargetsModel>

/** A role's keys and signature threshold, as listed in its parent's metadata. */
export interface Delegator {
  readonly keys: RepositoryKeys
  readonly role: RoleKeys
}

/** Checks the first trusted root. The user decided to trust it, but it must still be well-formed and signed by its own keys. */
export function judgeFirstRoot(bytes: Uint8Array): Verdict<TrustedRoot> {
  const document = readRepositoryDocument(bytes, 'root')
  return document.verdict === 'accept' ? signedForItself(document.value) : document
}

/**
 * Verifies the successor of a trusted root. The successor must have the next number and meet the signature thresholds of both roots. Expiry
 * is left to the caller, because only the last root in the chain must be unexpired.
 */
export function judgeNextRoot({ model, version }: TrustedRoot, bytes: Uint8Array): Verdict<TrustedRoot> {
  const document = readRepositoryDocument(bytes, 'root')
  if (document.verdict !== 'accept') return document
  const byOld = meetsThreshold(document.value, model.roles.root, model.keys)
  if (byOld.verdict !== 'accept') return byOld
  if (document.value.version !== version + 1) {
    return reject('WrongVersion', `its version is ${document.value.version} instead of ${version + 1}`)
  }
  return signedForItself(document.value)
}

function signedForItself(document: RepositoryDocument): Verdict<TrustedRoot> {
  const root = trustedAs(document, readRootModel)
  if (root.verdict !== 'accept') return root
  const { roles, keys } = root.value.model
  const byNew = meetsThreshold(document, roles.root, keys)
  return byNew.verdict === 'accept' ? root : byNew
}

/** Verifies a timestamp. The caller checks for expiry and rollback. */
export function judgeTimestamp(root: TrustedRoot, bytes: Uint8Array): Verdict<TrustedTimestamp> {
  return judge(bytes, 'timestamp', delegatorOf(root, 'timestamp'), readTimestampModel)
}

/**
 * Checks a new timestamp for rollback: neither its own number nor its snapshot's number may be lower than in the trusted timestamp. The
 * code `Same` means that both timestamps have the same number.
 */
export function judgeSuccessor(before: TrustedTimestamp | undefined, next: TrustedTimestamp): Verdict<true> {
  if (before === undefined) return accept(true)
  if (next.version < before.version) {
    return reject('Rollback', `its version is ${next.version}, and ${before.version} was trusted`)
  }
  if (next.version === before.version) return reject('Same', `timestamp ${next.version} is trusted already`)
  const [named, known] = [next.model.snapshot.version, before.model.snapshot.version]
  return named < known ? reject('Rollback', `it names snapshot ${named}, and ${known} was named before`) : accept(true)
}

/** Verifies a snapshot's format and signatures. Does not check that the timestamp refers to this snapshot. */
export function judgeSnapshot(root: TrustedRoot, bytes: Uint8Array): Verdict<TrustedSnapshot> {
  return judge(bytes, 'snapshot', delegatorOf(root, 'snapshot'), readSnapshotModel)
}

/** Checks that the timestamp refers to this snapshot, and that no document from the previous snapshot was dropped or rolled back. */
export function judgeNamedSnapshot(
  timestamp: TrustedTimestamp,
  before: TrustedSnapshot | undefined,
  next: TrustedSnapshot
): Verdict<true> {
  const matches = matchFile(timestamp.model.snapshot, next.bytes)
  if (matches.verdict !== 'accept') return matches
  for (const [name, { version }] of before?.model.meta ?? []) {
    const now = next.model.meta.get(name)
    if (now === undefined) return reject('RoleRemoved', `it does not name ${name} any more`)
    if (now.version < version)
      return reject('Rollback', `it names ${name} ${now.version}, and ${version} was named before`)
  }
  return sameVersion(next, timestamp.model.snapshot.version)
}

/** Verifies a targets document. It must match its entry in the snapshot and be signed by the keys listed in the delegating role. */
export function judgeTargets(
  snapshot: TrustedSnapshot,
  name: string,
  delegator: Delegator,
  bytes: Uint8Array
): Verdict<TrustedTargets> {
  const named = snapshot.model.meta.get(`${name}.json`)
  if (named === undefined) return reject('NotInSnapshot', `the snapshot does not name ${name}`)
  const matches = matchFile(named, bytes)
  if (matches.verdict !== 'accept') return matches
  const targets = judge(bytes, 'targets', delegator, readTargetsModel)
  if (targets.verdict !== 'accept') return targets
  const version = sameVersion(targets.value, named.version)
  return version.verdict === 'accept' ? targets : version
}

export function judgeExpiry({ expiresMs }: Trusted<unknown>, nowMs: number): Verdict<true> {
  return expiresMs > nowMs ? accept(true) : reject('Expired', `it expired ${new Date(expiresMs).toISOString()}`)
}

export function delegatorOf({ model }: TrustedRoot, role: TopLevelRole): Delegator {
  return { keys: model.keys, role: model.roles[role] }
}

function judge<Model>(
  bytes: Uint8Array,
  type: TopLevelRole,
  { role, keys }: Delegator,
  read: (signed: JsonObject) => Model
): Verdict<Trusted<Model>> {
  const document = readRepositoryDocument(bytes, type)
  if (document.verdict !== 'accept') return document
  const signed = meetsThreshold(document.value, role, keys)
  return signed.verdict === 'accept' ? trustedAs(document.value, read) : signed
}

function trustedAs<Model>(
  { signed, version, expiresMs, bytes }: RepositoryDocument,
  read: (signed: JsonObject) => Model
): Verdict<Trusted<Model>> {
  try {
    return accept({ version, expiresMs, bytes, model: read(signed) })
  } catch (thrown) {
    return reject('BadMetadata', messageOf(thrown))
  }
}

function sameVersion({ version }: Trusted<unknown>, named: number): Verdict<true> {
  return version === named ? accept(true) : reject('WrongVersion', `its version is ${version} instead of ${named}`)
}
