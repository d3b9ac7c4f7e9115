import { basename } from 'node:path'
import { InstarError, useAndClose } from '@instar/formats'
import { dataPaths, isDatabaseLockedError, pathExists, toDiskError, translateDiskErrors } from '@instar/disk'
import { listAuditFiles, readAuditFile } from './audit-files.js'
import type { AuditLine, AuditLogHead } from './audit-line.js'

/**
 * Checks the audit log of a data directory. The peer can be running or stopped.
 *
 * @param running - the newest line, as reported by the running peer. If omitted, the peer must be stopped so that its store can be read.
 * @throws InstarError BadInput if there is no log, DataDirectoryInUse
 */
export async function checkPeerAuditLog(dataDirectory: string, running?: AuditLogHead): Promise<AuditCheckResult> {
  const { audit, store } = dataPaths(dataDirectory)
  const known = running ?? (await loadStoredAuditHead(store))
  if (known === undefined && (await listAuditFiles(audit)).length === 0)
    throw new InstarError(
      'BadInput',
      `${dataDirectory} holds no audit log: name the data directory of a peer with --data.`
    )
  return translateDiskErrors(audit, () => verifyAuditHashChain(audit, known))
}

/** Returns the last lines of the audit log, oldest first, without checking them. */
export async function loadAuditLogTail(dataDirectory: string, linesMax: number): Promise<readonly string[]> {
  const { audit } = dataPaths(dataDirectory)
  const found: string[] = []
  for (const file of (await listAuditFiles(audit)).toReversed()) {
    const { texts } = await translateDiskErrors(file.path, () => readAuditFile(file))
    found.unshift(...texts.slice(-(linesMax - found.length)))
    if (found.length >= linesMax) break
  }
  return found
}

async function loadStoredAuditHead(path: string): Promise<AuditLogHead | undefined> {
  if (!(await pathExists(path))) return undefined
  // Import the database lazily. Commands for a running peer do not need it, and start faster without it.
  const { PeerDatabase } = await import('./store.js')
  const store = await PeerDatabase.open(path).catch((thrown: unknown) => {
    if (!isDatabaseLockedError(thrown)) throw toDiskError(path, thrown)
    const message = `${path} is in use by a peer that is starting, stopping or not responding: try again when it runs or has ended.`
    throw new InstarError('DataDirectoryInUse', message, { detail: { path }, cause: thrown })
  })
  return useAndClose(store, () => store.readAuditHead())
}

/** The result of verifying an audit log. */
interface AuditCheckResult {
  readonly files: number
  readonly lines: number
  /** The number of the first line that was found. It is above 1 if older files were moved elsewhere. */
  readonly first: number | undefined
  readonly head: AuditLogHead | undefined
  /** The length of an incomplete last line. Such a line is not damage: its write was interrupted by a crash or is still in progress. */
  readonly tornBytes: number
  /** The first damage that was found. Line 0 means the whole file. */
  readonly flaw: { readonly file: string; readonly line: number; readonly text: string } | undefined
}

/**
 * Checks all files of a log, and verifies that each line follows the previous one.
 *
 * @param known - the newest line according to the store or the running peer. Without it, the check cannot notice that lines were removed
 *   from the end.
 */
export async function verifyAuditHashChain(
  directory: string,
  known: AuditLogHead | undefined
): Promise<AuditCheckResult> {
  const files = await listAuditFiles(directory)
  let before: AuditLine | undefined
  let lines = 0
  let tornBytes = 0
  let isKnownFound = false
  const result = (flaw?: AuditCheckResult['flaw']): AuditCheckResult => ({
    files: files.length,
    lines,
    first: files[0]?.firstSeq,
    head: before === undefined ? undefined : { seq: before.seq, hash: before.hash },
    tornBytes,
    flaw
  })
  for (const [i, file] of files.entries()) {
    const name = basename(file.path)
    const contents = await readAuditFile(file, before)
    lines += contents.lines.length
    before = contents.last ?? before
    if (contents.flaw !== undefined) return result({ file: name, ...contents.flaw })
    if (contents.last === undefined) return result({ file: name, line: 0, text: 'it has no complete line' })
    for (const [at, { seq, hash, entry }] of contents.lines.entries()) {
      const flaw = (text: string) => result({ file: name, line: at + 1, text })
      if (entry.event === 'damaged')
        return flaw(`the peer found its log damaged before this line: ${JSON.stringify(entry['flaw'])}`)
      if (seq !== known?.seq) continue
      if (hash !== known.hash) return flaw('the store of the peer has another hash for this line')
      isKnownFound = true
    }
    tornBytes = contents.tornBytes
    if (tornBytes > 0 && i < files.length - 1)
      return result({
        file: name,
        line: contents.lines.length + 1,
        text: 'this line is incomplete, although another file follows'
      })
  }
  if (known !== undefined && !isKnownFound) {
    const name = basename(files.at(-1)?.path ?? directory)
    const text =
      before === undefined || before.seq < known.seq
        ? `the log ends with line ${before?.seq ?? 0}, but the peer has written line ${known.seq}`
        : `line ${known.seq}, which the peer has written, is missing`
    return result({ file: name, line: 0, text })
  }
  return result()
}
