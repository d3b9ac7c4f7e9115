import { closing, InstarError } from '@instar/core'
import { dataPaths, isLocked, onDisk, toDiskError, isThere } from '@instar/disk'
import { auditFiles, readAuditFile } from './audit-files.js'
import type { AuditHead } from './audit-line.js'
import { verifyAudit, type AuditCheck } from './verify-audit.js'

/**
 * Checks the audit log of a data directory. The peer can be running or stopped.
 *
 * @param running - the newest line, as reported by the running peer. If omitted, the peer must be stopped so that its store can be read.
 * @throws InstarError BadInput if there is no log, DataDirectoryInUse
 */
export async function checkAudit(dataDirectory: string, running?: AuditHead): Promise<AuditCheck> {
  const { audit, store } = dataPaths(dataDirectory)
  const known = running ?? (await storedHead(store))
  if (known === undefined && (await auditFiles(audit)).length === 0)
    throw new InstarError(
      'BadInput',
      `${dataDirectory} holds no audit log: name the data directory of a peer with --data.`
    )
  return onDisk(audit, () => verifyAudit(audit, known))
}

/** Returns the last lines of the audit log, oldest first, without checking them. */
export async function auditTail(dataDirectory: string, linesMax: number): Promise<readonly string[]> {
  const { audit } = dataPaths(dataDirectory)
  const found: string[] = []
  for (const file of (await auditFiles(audit)).toReversed()) {
    const { texts } = await onDisk(file.path, () => readAuditFile(file))
    found.unshift(...texts.slice(-(linesMax - found.length)))
    if (found.length >= linesMax) break
  }
  return found
}

async function storedHead(path: string): Promise<AuditHead | undefined> {
  if (!(await isThere(path))) return undefined
  // Import the database lazily. Commands for a running peer do not need it, and start faster without it.
  const { Store } = await import('./store.js')
  const store = await Store.open(path).catch((thrown: unknown) => {
    if (!isLocked(thrown)) throw toDiskError(path, thrown)
    const message = `${path} is in use by a peer that is starting, stopping or not answering: try again when it runs or has ended.`
    throw new InstarError('DataDirectoryInUse', message, { detail: { path }, cause: thrown })
  })
  return closing(store, () => store.readAuditHead())
}
