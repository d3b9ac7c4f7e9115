// The format of one line of the audit log. Each line ends with a hash that covers the line's text and the previous line's hash. This chain
// reveals any changed, removed, repeated or moved line.
//
//   {"seq":7,"at":"2026-01-31T12:00:00.000Z","event":"trusted", … ,"hash":"<sha-256 of the previous hash ‖ the bytes up to here>"}

import { createHash } from 'node:crypto'
import { invariant, toPrintableJson, type Json } from '@instar/formats'

/** All kinds of events in the log. Never change or remove one, because old logs must stay readable. New ones can be added. */
export const auditEvents = [
  /** `began` is the first line of a log. `continued` is the first line of each further file. */
  'began',
  'continued',
  /** `torn`: a crash left an incomplete last line. `damaged`: the log had damage that a crash cannot explain. */
  'torn',
  'damaged',
  'started',
  'stopped',
  /**
   * A trust document or descriptor was stored, either as valid or as evidence of a fork. The entry's field `set` is a counter that
   * increases with each change of the stored documents.
   */
  'trusted',
  /** The peer crashed after storing new trust documents, but before logging them. */
  'recovered',
  /** `refused`: a permanently invalid document was received. `refusedMore`: a count of refusals that the rate limit kept out of the log. */
  'refused',
  'refusedMore',
  'signed',
  'rotated',
  'forked',
  'decided',
  'halted',
  'resumed',
  'admissionChanged',
  /** An operator reset this peer, because the peer had committed a forked version and the network chose the other side of the fork. */
  'reset',
  /** An operator replaced the files of this peer by a backup. */
  'backupRestored',
  /** An operator changed the policy while the peer was running. */
  'policyChanged',
  /** An operator restored the state of an earlier version (§8). */
  'restored'
] as const

type AuditEvent = (typeof auditEvents)[number]

/** The content of a log line. An entry about a version contains the version number and a prefix of its chain id (R1). */
export interface AuditEntry {
  readonly event: AuditEvent
  readonly [field: string]: Json
}

/** The sequence number and hash of the audit log's newest line. The hash covers all lines before it. */
export interface AuditLogHead {
  readonly seq: number
  readonly hash: string
}

export interface AuditLine extends AuditLogHead {
  readonly entry: AuditEntry
}

/** The placeholder for the previous line's hash in the first line of a log. */
export const initialAuditHash = '0'.repeat(64)
const lineBytesMax = 16 * 1024

const hashSuffixPattern = /^,"hash":"([0-9a-f]{64})"\}$/
const hashSuffixLength = ',"hash":""}'.length + 64

/** Encodes one line of the audit log, including its line break. `before` is the hash of the previous line. */
export function encodeAuditLine(
  before: string,
  seq: number,
  at: string,
  entry: AuditEntry
): { text: string; hash: string } {
  invariant(!['seq', 'at', 'hash'].some(name => name in entry), 'an entry has no field named seq, at or hash')
  // Escape control characters. People read this file in a terminal, and it contains text from other peers.
  const open = toPrintableJson(JSON.stringify({ seq, at, ...entry })).slice(0, -1)
  const hash = computeLineHash(before, Buffer.from(open))
  const text = `${open},"hash":"${hash}"}\n`
  invariant(Buffer.byteLength(text) <= lineBytesMax, 'a line of the audit log is not too long')
  return { text, hash }
}

/**
 * Parses one line of the audit log, and checks that it follows the previous line.
 *
 * @param before - the previous line, or only its hash if the rest is unknown
 * @param bytes - the line without its line break
 * @returns the line, or a text that says what is wrong with it
 */
export function parseAuditLine(
  before: Pick<AuditLogHead, 'hash'> & Partial<AuditLogHead>,
  bytes: Buffer
): AuditLine | string {
  if (bytes.length > lineBytesMax) return 'it is longer than any line that a peer writes'
  const hash = extractClaimedLineHash(bytes)
  if (hash === undefined) return 'it does not end with a hash'
  if (hash !== computeLineHash(before.hash, bytes.subarray(0, bytes.length - hashSuffixLength)))
    return 'its hash does not match its text and the line before'
  // Validate the content even though the hash is correct, because anyone can compute a correct hash.
  const parsed = parseEntry(bytes)
  if (parsed === undefined) return 'it is not a valid entry'
  const { seq, at: _at, hash: _hash, ...entry } = parsed
  if (before.seq !== undefined && seq !== before.seq + 1) return `it has number ${seq} after number ${before.seq}`
  return { seq, hash, entry: entry as AuditEntry }
}

/** Returns the hash at the end of a line, unverified. It lets verification continue past a damaged line. */
export function extractClaimedLineHash(bytes: Buffer): string | undefined {
  return hashSuffixPattern.exec(bytes.toString('latin1', Math.max(0, bytes.length - hashSuffixLength)))?.[1]
}

function parseEntry(bytes: Buffer): { readonly seq: number; readonly [field: string]: Json } | undefined {
  try {
    const value = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)) as { seq?: Json; event?: Json }
    const isEntry = Number.isSafeInteger(value.seq) && typeof value.event === 'string'
    return isEntry ? (value as { seq: number }) : undefined
  } catch {
    return undefined
  }
}

function computeLineHash(before: string, open: Buffer): string {
  return createHash('sha256').update(before).update(open).digest('hex')
}
