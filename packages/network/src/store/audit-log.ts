import { mkdir, open, rm } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { omitUndefined } from '@instar/formats'
import { AppendOnlyFile, replaceFileAtomically, syncPath, translateDiskErrors } from '@instar/disk'
import { auditFileName, listAuditFiles, readAuditFile, type AuditFile } from './audit-files.js'
import { encodeAuditLine, initialAuditHash, type AuditEntry, type AuditLogHead } from './audit-line.js'
import { AuditRejectionLimiter } from './audit-rejection-limiter.js'
import type { PeerDatabase } from './store.js'

export interface AuditLogInit {
  readonly directory: string
  /** Stores the number and hash of the newest line outside the log, so that the peer can detect a truncated log. */
  readonly store: Pick<PeerDatabase, 'readAuditHead' | 'writeAuditHead'>
  readonly now: () => number
  /** When a file reaches this size, the log continues in a new one. Default 4 MiB. */
  readonly fileBytesMax?: number
}

/** The condition of the newest log file at startup, and the position at which writing continues. */
interface AuditLogStartState {
  readonly file: AuditFile | undefined
  /** The size of the valid part of the file. All bytes after it are cut off. */
  readonly bytes: number
  readonly head: AuditLogHead
  readonly set: number
  /** The entry to write first after opening the log, if any. It records that the log is new, had an incomplete last line, or was damaged. */
  readonly mark: AuditEntry | undefined
  readonly problem: string | undefined
}

async function inspectNewestFile(directory: string, known: AuditLogHead | undefined): Promise<AuditLogStartState> {
  const files = await listAuditFiles(directory)
  for (const { path } of files) await rm(`${path}.new`, { force: true })
  const file = files.at(-1)
  if (file === undefined) {
    const none = { file: undefined, bytes: 0, set: 0 }
    if (known === undefined)
      return { ...none, head: { seq: 0, hash: initialAuditHash }, mark: { event: 'began' }, problem: undefined }
    return {
      ...none,
      ...buildDamageReport(known, 'the whole log', `it is gone, although the peer has written line ${known.seq}`)
    }
  }
  const { last, lines, wholeBytes, tornBytes, texts, flaw, set } = await readAuditFile(file)
  const head = last ?? { seq: file.firstSeq - 1, hash: initialAuditHash }
  const missing = known !== undefined && known.seq > head.seq
  const other = lines.find(line => line.seq === known?.seq && line.hash !== known.hash)
  if (flaw !== undefined || missing || other !== undefined || last === undefined) {
    const text =
      flaw !== undefined
        ? `line ${flaw.line}: ${flaw.text}`
        : other === undefined
          ? `it ends with line ${head.seq}, although the peer has written line ${known?.seq ?? head.seq + 1}`
          : `line ${other.seq} is not the one that the peer has written`
    const after = missing ? known : head
    // Continue with a line number above all those in the damaged file. Each file is named after the number of its first line, so a reused
    // number could overwrite an existing file.
    const beyond = { seq: Math.max(after.seq, file.firstSeq + texts.length), hash: after.hash }
    return { file: undefined, bytes: 0, set, ...buildDamageReport(beyond, basename(file.path), text) }
  }
  const mark: AuditEntry | undefined = tornBytes > 0 ? { event: 'torn', bytes: tornBytes } : undefined
  return { file, bytes: wholeBytes, head: { seq: last.seq, hash: last.hash }, set, mark, problem: undefined }
}

function buildDamageReport(
  head: AuditLogHead,
  what: string,
  text: string
): Pick<AuditLogStartState, 'head' | 'mark' | 'problem'> {
  return {
    head,
    mark: { event: 'damaged', what, flaw: text },
    problem: `The audit log is not what this peer wrote (${what}: ${text}). The log continues in a new file; \`instar log --check\` shows the damaged line.`
  }
}

const fileBytesDefault = 4 * 1024 * 1024
const detailLengthMax = 300

/** The permanent record of the documents that this peer trusted, rejected and signed, and of halts and forks (R19, R20). */
export class AuditLog {
  readonly #init: AuditLogInit
  /**
   * The highest value of `set` in the log at startup. `set` is a counter that increases with each change of the stored trust documents. If
   * the peer's store has a lower value, the store has lost data.
   */
  readonly setAtStart: number
  /** Describes, for the operator, any damage found when the log was opened. After damage, logging continues in a new file. */
  readonly problem: string | undefined
  #newest: AuditLogHead
  readonly #file = new AppendOnlyFile('The audit log')
  #set: number
  readonly #rejections: AuditRejectionLimiter

  private constructor(init: AuditLogInit, found: AuditLogStartState) {
    this.#init = init
    this.#rejections = new AuditRejectionLimiter(init.now)
    this.#newest = found.head
    this.setAtStart = found.set
    this.#set = found.set
    this.problem = found.problem
  }

  /**
   * Opens or creates the log. If a crash left an incomplete last line, removes that line and logs the removal.
   *
   * Any other damage is reported in {@link AuditLog.problem} and stays in the file for `verifyAuditHashChain` to show.
   */
  static async open(init: AuditLogInit): Promise<AuditLog> {
    const { directory, store } = init
    const found = await translateDiskErrors(directory, async () => {
      await mkdir(directory, { recursive: true, mode: 0o700 })
      return inspectNewestFile(directory, await store.readAuditHead())
    })
    const log = new AuditLog(init, found)
    await log.#begin(found)
    return log
  }

  async #begin({ file, bytes, mark }: AuditLogStartState): Promise<void> {
    if (file === undefined) {
      await this.#file.enqueue(() => this.#startNextFile(mark ?? { event: 'continued' }))
      return
    }
    await translateDiskErrors(file.path, async () => {
      const handle = await open(file.path, 'a', 0o600)
      if (mark !== undefined) await handle.truncate(bytes)
      // Flush the existing lines, because the previous process may have crashed before its fsync.
      await syncPath(file.path)
      await this.#file.switchTo(file.path, handle, bytes)
    })
    if (mark !== undefined) await this.append(mark)
    else await this.#storeHead()
  }

  head(): AuditLogHead {
    return this.#newest
  }

  /** Appends entries, and resolves when they are on disk. Concurrent calls are written in call order. @throws InstarError DiskFull */
  append(...entries: readonly AuditEntry[]): Promise<void> {
    return this.#file.enqueue(async () => {
      if (this.#file.bytes >= (this.#init.fileBytesMax ?? fileBytesDefault))
        await this.#startNextFile({ event: 'continued' })
      const { text, head } = this.#encode(entries)
      await this.#file.append(Buffer.from(text))
      this.#newest = head
      for (const { set } of entries) if (typeof set === 'number') this.#set = Math.max(this.#set, set)
      await this.#storeHead()
    })
  }

  /** Logs the rejection of a document that can never become valid. Rejections above the rate limit are only counted. Never throws. */
  logRejection(from: string, code: string, detail: string): void {
    const entries = this.#rejections.record(from, code, detail.slice(0, detailLengthMax))
    // Ignore errors. If the disk is full, the log lacks this entry, but the document is still rejected.
    if (entries.length > 0) this.append(...entries).catch(() => undefined)
  }

  async close(): Promise<void> {
    const counted = this.#rejections.takeSuppressedSummary()
    if (counted.length > 0) await this.append(...counted).catch(() => undefined)
    await this.#file.close()
  }

  /** Starts a new log file. The file is written under a temporary name and then renamed, so its first line is always complete. */
  async #startNextFile(entry: AuditEntry): Promise<void> {
    const { seq, hash } = this.#newest
    const path = join(this.#init.directory, auditFileName(seq + 1))
    const first = { ...entry, ...omitUndefined({ before: seq === 0 ? undefined : hash }), set: this.#set }
    const { text, head } = this.#encode([first])
    await translateDiskErrors(path, async () => {
      await replaceFileAtomically(path, text, 0o600)
      await this.#file.switchTo(path, await open(path, 'a', 0o600), Buffer.byteLength(text))
    })
    this.#newest = head
    await this.#storeHead()
  }

  #encode(entries: readonly AuditEntry[]): { readonly text: string; readonly head: AuditLogHead } {
    const at = new Date(this.#init.now()).toISOString()
    let { seq, hash } = this.#newest
    let text = ''
    for (const entry of entries) {
      const line = encodeAuditLine(hash, ++seq, at, entry)
      hash = line.hash
      text += line.text
    }
    return { text, head: { seq, hash } }
  }

  /**
   * Saves the number and hash of the newest log line in the peer's store. Flush the line to disk first: the store must never refer to a
   * line that is missing from the log.
   */
  async #storeHead(): Promise<void> {
    // Ignore errors. After a failed write, the store still points to an older log line, which is harmless.
    await this.#init.store.writeAuditHead(this.#newest).catch(() => undefined)
  }
}
