import * as z from 'zod'
import { appendLedgerLines, parseLedgerLines, readLedgerFile } from '../keys/private-file.js'

const issuedSchema = z.strictObject({
  format: z.literal(1),
  network: z.string(),
  kind: z.enum(['certificate', 'invitation']),
  serial: z.string(),
  /** The id of the admitted peer. Absent for an invitation, which any peer can use. */
  peer: z.string().optional(),
  class: z.string(),
  groups: z.array(z.string()),
  /** The latest time at which a membership granted by this certificate or invitation can expire. Absent if the membership never expires. */
  expiresMs: z.int().optional(),
  atMs: z.int()
})

/** One certificate or invitation that was signed with keys of this keystore. */
type IssuedAdmission = Readonly<Omit<z.infer<typeof issuedSchema>, 'format'>>

/**
 * Records every certificate and invitation signed with a keystore's admission keys. Operators search this ledger for documents to revoke,
 * including certificates that no peer has presented yet.
 */
export interface AdmissionLedger {
  /** Writes the entry to disk before it returns. Call it before you hand out the signed document. */
  record(issued: IssuedAdmission): Promise<void>
}

/** Opens an append-only file with one JSON object per line. Creates it (mode 0600) if it does not exist. */
export function openAdmissionLedger(file: string): AdmissionLedger {
  const damageMessage = `${file} is damaged: restore the file from a copy. It lists all issued certificates and invitations, and you need their serials to revoke them.`
  return {
    async record(issued) {
      const text = await readLedgerFile(file)
      parseLedgerLines(text, issuedSchema, file, damageMessage)
      await appendLedgerLines(file, text, [issued])
    }
  }
}
