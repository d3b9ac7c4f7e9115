import { accept, ignore, type Verdict } from '@instar/formats'
import { encodeCanonicalJson, type JsonObject, nativeSha256Hex } from '../metadata/canonical-json.js'
import { delegatedRoles } from '../metadata/document.js'
import { readEmbeddedTargetValues } from '../metadata/target-entry.js'
import { upgradeTargetPath } from '../metadata/targets.js'
import { missingAdmissionPages } from './admission-pages.js'
import { trustFreshUntilMs } from './trust-queries.js'
import type { TrustState } from './state.js'

/** The documents that a peer trusts, as files of an ordinary TUF repository with consistent snapshots. */
export interface TufRepositoryFiles {
  /**
   * Files by path, such as `metadata/3.targets.json` or `targets/upgrades/<sha-256>.2`. A given path always has the same content, no matter
   * which peer exports it.
   */
  readonly constant: ReadonlyMap<string, Uint8Array>
  /** `metadata/timestamp.json`, the only file that is ever replaced. Write it last, because it refers to the other files. */
  readonly timestamp: Uint8Array
  readonly freshUntilMs: number
}

/**
 * Exports a peer's trust documents as a TUF repository (§5). Returns `ignore` with a reason if no unexpired timestamp covers the documents,
 * because TUF clients would reject the export.
 */
export function exportTufRepository(state: TrustState, nowMs: number): Verdict<TufRepositoryFiles> {
  const blocker = findExportBlocker(state, nowMs)
  const { targets, timestamp } = state
  if (blocker !== undefined || timestamp === undefined) return ignore('NotWhole', blocker ?? 'there is no timestamp')
  const constant = new Map<string, Uint8Array>()
  for (const role of ['targets', ...delegatedRoles, 'snapshot'] as const) {
    const held = state[role]
    if (held !== undefined) constant.set(`metadata/${held.version}.${role}.json`, held.bytes)
  }
  for (const [version, { hash }] of targets?.model.upgrades ?? []) {
    const descriptor = state.descriptors.get(hash)
    if (descriptor !== undefined) setTarget(constant, upgradeTargetPath(version), descriptor.bytes)
  }
  for (const role of delegatedRoles) {
    for (const [path, bytes] of toTargetFiles(state[role]?.signed)) setTarget(constant, path, bytes)
  }
  for (const { bytes } of state.paged?.listed ?? []) setTarget(constant, 'admission/page', bytes)
  for (const root of state.roots) constant.set(`metadata/${root.version}.root.json`, root.bytes)
  return accept({ constant, timestamp: timestamp.bytes, freshUntilMs: trustFreshUntilMs(state) })
}

function findExportBlocker(state: TrustState, nowMs: number): string | undefined {
  const { roots, targets, snapshot, timestamp } = state
  if (roots.length === 0 || targets === undefined) return 'this peer does not know the network yet'
  if (snapshot === undefined || timestamp === undefined) return 'no timestamp and snapshot of it are here yet'
  const unsigned = delegatedRoles.find(role => state[role] === undefined)
  if (unsigned !== undefined) {
    return `a key rotation has invalidated the ${unsigned} document, and the new keys have to sign the next one first (instar network renew --role ${unsigned})`
  }
  if (missingAdmissionPages(state).length > 0) return 'a page of the admission document is not here'
  const until = trustFreshUntilMs(state)
  if (until === 0) {
    return 'documents are newer than the newest snapshot; a peer with online keys will write one that names them'
  }
  if (until <= nowMs) return `its trust was fresh only until ${new Date(until).toISOString()}`
  const [fork] = state.named.forks
  if (fork !== undefined) {
    return `version ${fork.version} is forked, and the root has to decide first (instar network resolve ${fork.version})`
  }
  // If a version had conflicting descriptors, export only if the targets document lists the descriptor that the root key holders chose. The
  // root document also records that choice, but standard TUF clients do not read that field.
  for (const [version, { hash }] of targets.model.upgrades) {
    if (state.named.run[version - 1]?.hash !== hash) {
      return `the newest targets document lists a descriptor for version ${version} that is not the valid one, and has to be signed again (instar network renew --role targets)`
    }
    if (!state.descriptors.has(hash)) return `the descriptor of version ${version} is not here`
  }
  return undefined
}

/**
 * Returns halt orders and admission rules as separate target files, which standard TUF clients expect. Instar does not need these files,
 * because the trust documents embed the same values.
 */
function toTargetFiles(signed: JsonObject | undefined): readonly (readonly [string, Uint8Array])[] {
  if (signed === undefined) return []
  return [...readEmbeddedTargetValues(signed)].map(([path, value]) => [path, encodeCanonicalJson(value)])
}

function setTarget(files: Map<string, Uint8Array>, path: string, bytes: Uint8Array): void {
  // Prevent path traversal: `..`, empty segments and backslashes could escape the folder of the mirror.
  if (path.split('/').some(part => /^\.{0,2}$|[\\\u0000-\u001f]/.test(part))) return
  // TUF's "consistent snapshot" layout requires the name of a target file to start with the file's hash.
  files.set(`targets/${path}`.replace(/[^/]+$/, `${nativeSha256Hex(bytes)}.$&`), bytes)
}
