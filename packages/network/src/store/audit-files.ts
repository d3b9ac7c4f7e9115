import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissingFile } from '@instar/formats'
import { extractClaimedLineHash, initialAuditHash, parseAuditLine, type AuditLine } from './audit-line.js'

/** One file of the audit log. The file's name contains the number of its first line. */
export interface AuditFile {
  readonly path: string
  readonly firstSeq: number
}

/** The parsed lines of one audit log file, and any damage found in it. */
export interface AuditFileContents {
  readonly last: AuditLine | undefined
  readonly lines: readonly AuditLine[]
  readonly texts: readonly string[]
  readonly wholeBytes: number
  /** The number of bytes after the last complete line. They come from a crash or from a write that is still in progress. */
  readonly tornBytes: number
  /** The first invalid line, counted from 1. An incomplete last line does not count as invalid. */
  readonly flaw: { readonly line: number; readonly text: string } | undefined
  /**
   * The highest value of the field `set` in any valid line, including valid lines after a damaged one. `set` is a counter that increases
   * with each change of the stored trust documents.
   */
  readonly set: number
}

const fileNamePattern = /^(\d{12})\.jsonl$/

export function auditFileName(firstSeq: number): string {
  return `${String(firstSeq).padStart(12, '0')}.jsonl`
}

/** Returns the files of an audit log, oldest first. Empty if the directory does not exist. */
export async function listAuditFiles(directory: string): Promise<readonly AuditFile[]> {
  const names = (await readdir(directory).catch(ignoreMissingFile)) ?? []
  return names
    .flatMap(name => {
      const digits = fileNamePattern.exec(name)?.[1]
      return digits === undefined ? [] : [{ path: join(directory, name), firstSeq: Number(digits) }]
    })
    .sort((a, b) => a.firstSeq - b.firstSeq)
}

/**
 * Reads one log file and checks the hashes of its lines.
 *
 * @param before - the last line of the previous file. If undefined, the check starts from the hash recorded in this file's first line.
 */
export async function readAuditFile(file: AuditFile, before?: AuditLine): Promise<AuditFileContents> {
  const bytes = await readFile(file.path)
  const lines: AuditLine[] = []
  let previous: Parameters<typeof parseAuditLine>[0] = before ?? {
    hash: file.firstSeq === 1 ? initialAuditHash : (extractPreviousFileHash(bytes) ?? initialAuditHash),
    seq: file.firstSeq - 1
  }
  let flaw: AuditFileContents['flaw']
  let set = 0
  let wholeBytes = 0
  let at = 0
  const texts: string[] = []
  for (let end = bytes.indexOf(0x0a); end !== -1; end = bytes.indexOf(0x0a, at)) {
    const text = bytes.subarray(at, end)
    texts.push(text.toString())
    const line = parseAuditLine(previous, text)
    if (typeof line === 'string') {
      flaw ??= { line: texts.length, text: line }
      previous = { hash: extractClaimedLineHash(text) ?? initialAuditHash }
    } else {
      if (typeof line.entry['set'] === 'number') set = Math.max(set, line.entry['set'])
      previous = line
      if (flaw === undefined) {
        lines.push(line)
        wholeBytes = end + 1
      }
    }
    at = end + 1
  }
  if (file.firstSeq > 1 && before !== undefined && before.seq + 1 !== file.firstSeq)
    flaw = {
      line: 1,
      text: `the file name says that it begins with line ${file.firstSeq}, but the file before ends with line ${before.seq}`
    }
  return { last: lines.at(-1), lines, wholeBytes, tornBytes: bytes.length - at, texts, flaw, set }
}

/**
 * Returns the hash of the previous file's last line. Each file records that hash in its first line, so the file can be checked even after
 * older files have been archived.
 */
function extractPreviousFileHash(bytes: Buffer): string | undefined {
  return /^[^\n]*?"before":"([0-9a-f]{64})"/.exec(bytes.toString('latin1', 0, 4096))?.[1]
}
