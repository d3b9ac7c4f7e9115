import { InstarError, omitUndefined } from '@instar/formats'
import * as z from 'zod'
import { appendLedgerLines, parseLedgerLines, readLedgerFile } from './private-file.js'

/** Records what each key has signed. It stops a key from signing two documents with the same number (§5). */
export interface SigningLedger {
  /**
   * Writes all entries to disk before it returns, or writes none. Recording the same entry twice is allowed.
   *
   * @throws InstarError ProposalConflict if a key has already signed different content with the same number
   */
  record(entries: readonly LedgerEntry[]): Promise<void>
  /** Returns the upgrades that this ledger's keys have signed for a version. Discarded signatures are listed separately. */
  listSignedUpgrades(network: string, version: number): Promise<SignedForVersion>
  /**
   * Discards the recorded signatures for a version, so that the keys can sign a different upgrade with that version number.
   *
   * @param signers a callback that takes a descriptor's hash, and returns the ids of all keys that are known to have signed that upgrade
   */
  discard(network: string, version: number, nowMs: number, signers?: (hash: string) => readonly string[]): Promise<void>
}

/** The ledger's records of signed and discarded upgrades for one version. */
interface SignedForVersion {
  readonly signed: readonly LedgerEntry[]
  readonly discarded: readonly LedgerEntry[]
}

const entrySchema = z.strictObject({
  format: z.literal(1),
  network: z.string(),
  keyId: z.string(),
  /**
   * The kind of entry. For `upgrade`, `number` is a network version. The other kinds are role names, and `number` is then the number of
   * that role's document.
   */
  kind: z.enum(['targets', 'upgrade', 'root', 'halt', 'admission']),
  number: z.int().min(1),
  /** sha-256 of the document's canonical body. In an `upgrade` entry, it is the sha-256 of the descriptor. */
  hash: z.string(),
  atMs: z.int(),
  /** The network version that the signed document adds. Set only for a targets document that publishes an upgrade. */
  adds: z.int().min(1).optional(),
  /** The ids of the keys that had already signed the document when this key signed it. */
  others: z.array(z.string()).optional(),
  /** Cancels the matching earlier entry, so that the key may sign different content with the same number. */
  discarded: z.literal(true).optional()
})

/** A document that a key has signed. */
export type LedgerEntry = Readonly<Omit<z.infer<typeof entrySchema>, 'format'>>

/**
 * Opens an append-only ledger file with one entry per line. Creates it (mode 0600) if it does not exist. The file is read before every
 * write, so that two tools can share it.
 *
 * If a crash cut off the last line, that line is dropped. This is safe, because the key signs only after the whole line is on disk.
 */
export function openSigningLedger(file: string): SigningLedger {
  return {
    async record(entries) {
      const text = await readLedgerFile(file)
      const known = listEffectiveEntries(parseSigningLedger(text, file))
      const fresh = entries.filter(entry => !isRecorded(known, entry))
      if (fresh.length === 0) return
      await appendLedgerLines(file, text, fresh)
      // Reread the ledger, because another tool may have written concurrently. If two entries conflict, the first in the file wins.
      const after = listEffectiveEntries(parseSigningLedger(await readLedgerFile(file), file))
      for (const entry of entries) isRecorded(after, entry)
    },

    async listSignedUpgrades(network, version) {
      const all = parseSigningLedger(await readLedgerFile(file), file)
      const isForVersion = (each: LedgerEntry): boolean =>
        each.network === network && each.kind === 'upgrade' && each.number === version
      const signed = listEffectiveEntries(all).filter(isForVersion)
      const discarded = all.filter(
        each => each.discarded === true && isForVersion(each) && !signed.some(other => hasSameKeyAndHash(each, other))
      )
      return { signed, discarded }
    },

    async discard(network, version, nowMs, signers = () => []) {
      const text = await readLedgerFile(file)
      const given = listEffectiveEntries(parseSigningLedger(text, file)).filter(
        each => each.network === network && (each.kind === 'upgrade' ? each.number : each.adds) === version
      )
      if (given.length === 0) return
      const discarded = given.map(each => {
        const others = signers(each.hash).filter(keyId => keyId !== each.keyId)
        return {
          ...each,
          ...omitUndefined({ others: others.length === 0 ? undefined : others }),
          atMs: nowMs,
          discarded: true
        }
      })
      await appendLedgerLines(file, text, discarded)
    }
  }
}

/**
 * Returns the ledger entries that still apply. For each number, the first entry wins. If that entry is discarded, the next one recorded
 * wins.
 */
function listEffectiveEntries(entries: readonly LedgerEntry[]): readonly LedgerEntry[] {
  const found = new Map<string, LedgerEntry>()
  for (const entry of entries) {
    const key = [entry.network, entry.keyId, entry.kind, entry.number].join(' ')
    const before = found.get(key)
    if (entry.discarded !== true) found.set(key, before ?? entry)
    else if (before !== undefined && hasSameKeyAndHash(before, entry)) found.delete(key)
  }
  return [...found.values()]
}

function hasSameKeyAndHash(a: LedgerEntry, b: LedgerEntry): boolean {
  return a.keyId === b.keyId && a.hash === b.hash
}

/**
 * Whether the ledger already has this entry.
 * @throws InstarError ProposalConflict if the key has signed different content with the same number
 */
function isRecorded(known: readonly LedgerEntry[], entry: LedgerEntry): boolean {
  const { network, keyId, kind, number, hash } = entry
  const before = known.find(
    each => each.network === network && each.keyId === keyId && each.kind === kind && each.number === number
  )
  if (before === undefined) return false
  if (before.hash === hash) return true
  const version = kind === 'upgrade' ? number : before.adds === entry.adds ? entry.adds : undefined
  const what = version === undefined ? `${kind} revision ${number}` : `version ${version}`
  // Word the error's advice. Suggest the next document number only if the document is not an upgrade, because an upgrade cannot skip a
  // version number.
  const remedy =
    version === undefined
      ? 'Use the next number, or publish what was signed'
      : 'Publish what was signed, or discard it with instar proposal discard'
  throw new InstarError(
    'ProposalConflict',
    `This key signed another ${what} on ${new Date(before.atMs).toISOString()}: a second one would fork it at every peer. ${remedy}.`,
    { detail: { kind, number, signed: before.hash, refused: hash } }
  )
}

/**
 * Parses the ledger file. It is exported for the fuzzer, because a mistake here could let a key sign two documents with the same number.
 */
export function parseSigningLedger(text: string, file: string): readonly LedgerEntry[] {
  const damageMessage = `the ledger ${file} is damaged: restore the file from a copy. Instar does not sign without it, because it prevents two documents with the same number.`
  return parseLedgerLines(text, entrySchema, file, damageMessage)
}
