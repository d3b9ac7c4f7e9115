import { mkdir, readdir, readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { noServiceClassName } from '@instar/core'
import {
  certificateBytesMax,
  formatDuration,
  InstarError,
  omitUndefined,
  shortenPeerId,
  toIsoExpiry
} from '@instar/formats'
import type { CertificateResponse, CertificateStatus, PeerStatus } from '@instar/node/control'
import type { Certificate, TrustState } from '@instar/signer/internal'
import { withControlClient } from '../control/connect.js'
import { SignaturesNeededError } from '../exit-code.js'
import { isFolder, readInputFile, writeAtomically } from '../files.js'
import type { Io } from '../io.js'
import { confirmSigning } from '../options/confirm.js'
import type { DryRunOptions, PeerCommandOptions } from '../options/global.js'
import {
  type AdmissionKeys,
  loadAdmissionKeys,
  recordCertificate,
  signAndRecordCertificate
} from '../trust/keystore.js'
import { fetchTrustState, predictTrustAfterProposals } from '../trust/fetch-trust.js'
import type { SignProposalOptions } from './sign-proposal.js'

export interface CertificateBatch {
  readonly admittees: readonly CertificateRecipient[]
  readonly keys: AdmissionKeys
  readonly network: string
}

export function describeCertificateRecipient({
  peer,
  class: name,
  groups,
  lifeMs = Infinity
}: CertificateRecipient): string {
  return `${peer} as ${name}${groups.length > 0 ? ` in ${groups.join(', ')}` : ''} ${lifeMs === Infinity ? 'until it is revoked' : `for ${formatDuration(lifeMs)}`}`
}

/** Formats the peers that are about to get a certificate. */
export function formatCertificateRecipientsTable(admittees: readonly CertificateRecipient[], io: Io) {
  const rows = admittees.map(each => [
    io.names.formatNameAndId(each.peer),
    each.class,
    each.groups.join(', '),
    each.until ?? 'never'
  ])
  return io.table(['PEER', 'CLASS', 'GROUPS', 'CERTIFICATE ENDS'], rows)
}

/** Number of certificates delivered concurrently. Sequential delivery would be slow: each unreachable peer costs several seconds. */
const deliveryConcurrency = 16

/** Signs certificates and gives them to the local peer, which delivers them. Prints the result for each. */
export async function issueCertificatesToPeers(
  batch: CertificateBatch,
  options: PeerCommandOptions,
  io: Io
): Promise<void> {
  for (let from = 0; from < batch.admittees.length; from += deliveryConcurrency) {
    const signed = await signCertificateBatch(
      { ...batch, admittees: batch.admittees.slice(from, from + deliveryConcurrency) },
      io
    )
    const responses = signed.map(async each => {
      const { outcome } = await withControlClient(options, io, client => client.submitCertificate(each.bytes))
      return { ...each, outcome }
    })
    for (const { admittee, record, outcome } of await Promise.all(responses)) {
      io.result(
        { ...record, outcome },
        () =>
          `Admitted ${describeCertificateRecipient(admittee)}, certificate ${record.serial}. ${deliveryMessages[outcome]}`
      )
    }
  }
}

/** Signs certificates and writes them to files. `path` is the file, or a folder that gets one file `<peer>.json` for each certificate. */
export async function issueCertificatesToFiles(
  batch: CertificateBatch,
  { path, isFolder }: { readonly path: string; readonly isFolder: boolean },
  io: Io
): Promise<void> {
  const { signers, threshold } = batch.keys
  const complete = signers.length >= threshold
  if (isFolder) await mkdir(resolve(io.cwd, path), { recursive: true })
  for (const { admittee, record, bytes } of await signCertificateBatch(batch, io)) {
    const out = isFolder ? join(path, `${admittee.peer}.json`) : path
    await writeAtomically(resolve(io.cwd, out), bytes)
    io.result({ ...record, out, complete }, () =>
      complete
        ? `Signed a certificate for ${describeCertificateRecipient(admittee)}. Deliver it: instar proposal publish ${out}`
        : `Signed ${out} with ${signers.length} of ${threshold} keys. The next signer runs: instar proposal sign ${out} --keys <dir>`
    )
  }
  assertEnoughSignatures(path, { signed: signers.length, threshold })
}

function assertEnoughSignatures(path: string, { signed, threshold }: { signed: number; threshold: number }): void {
  if (signed >= threshold) return
  throw new SignaturesNeededError(
    `${path} admits no peer yet, because ${signed} of ${threshold} admission keys have signed: the next signer runs instar proposal sign ${path}.`
  )
}

async function signCertificateBatch({ admittees, keys, network }: CertificateBatch, io: Io) {
  const signed = []
  for (const admittee of admittees) {
    const { peer, class: name, groups, lifeMs = Infinity } = admittee
    const init = { network, peer, class: name, groups, nowMs: io.now(), lifeMs }
    const { bytes, certificate } = await signAndRecordCertificate(init, keys)
    const { serial, expiresMs } = certificate
    signed.push({
      admittee,
      bytes,
      record: { peer, serial, class: name, groups, expires: toIsoExpiry(expiresMs) }
    })
  }
  return signed
}

/** Whether a path names a certificate or a folder of certificates, as `instar member admit --out` writes them. */
export async function isCertificateFileOrFolder(path: string, io: Io): Promise<boolean> {
  try {
    const [first = path] = await listCertificateFiles(path, io)
    return 'signed' in (JSON.parse(await readFile(resolve(io.cwd, first), 'utf8')) as object)
  } catch {
    // Treat an unreadable path as not being a certificate. The caller then tries to read it as a proposal, and reports the error.
    return false
  }
}

/** Passes certificates to the local peer, which delivers each as soon as its owner is connected. */
export async function deliverCertificates(
  path: string,
  options: PeerCommandOptions & DryRunOptions,
  io: Io
): Promise<void> {
  const { countCertificateSignatures } = await import('@instar/signer/internal')
  const trusted = await withControlClient(options, io, fetchTrustState)
  for (const file of await listCertificateFiles(path, io)) {
    const bytes = await readInputFile(resolve(io.cwd, file), certificateBytesMax)
    const count = countCertificateSignatures(trusted, bytes)
    // If no signature is from a known key, a new key may have signed the certificate, in a key rotation that is not published yet. So count
    // the signatures only if at least one key is known.
    if (count.signed > 0) assertEnoughSignatures(file, count)
    if (options.dryRun === true) {
      io.result({ dryRun: true, file }, () => `Would deliver ${file}.`)
      continue
    }
    const response = await withControlClient(options, io, async client => client.submitCertificate(bytes))
    const { peer, certificate, outcome } = response
    io.result(
      response,
      () => `${file} admits ${peer} until ${certificate.expires ?? 'it is revoked'}. ${deliveryMessages[outcome]}`
    )
  }
}

interface CertificateFile {
  readonly file: string
  readonly bytes: Uint8Array
  readonly certificate: Certificate
  /** A sentence that describes the certificate: the admitted peer, its class, its groups and the expiry. */
  readonly words: string
}

/** Reads a certificate or a folder of certificates. @throws InstarError BadInput, WrongNetwork */
export async function readCertificateFiles(path: string, network: string, io: Io): Promise<readonly CertificateFile[]> {
  const { parseCertificate } = await import('@instar/signer/internal')
  const read: CertificateFile[] = []
  for (const file of await listCertificateFiles(path, io)) {
    const bytes = await readInputFile(resolve(io.cwd, file), certificateBytesMax)
    const certificate = parseCertificate(bytes, network)
    const { peer, class: name, groups, expiresMs } = certificate
    const words = `${file} admits ${peer} as ${name}${groups.length > 0 ? ` in ${groups.join(', ')}` : ''} until ${toIsoExpiry(expiresMs) ?? 'it is revoked'}.`
    read.push({ file, bytes, certificate, words })
  }
  return read
}

/** Shows certificates, asks for confirmation, and adds the signatures of the keystore's admission keys to their files. */
export async function signCertificateFiles(path: string, options: SignProposalOptions, io: Io): Promise<void> {
  const trusted = await withControlClient(options, io, client =>
    predictTrustAfterProposals(client, options.after ?? [], io)
  )
  const keys = await loadAdmissionKeys(options, trusted, io)
  const files = await readCertificateFiles(path, trusted.network, io)
  const words = files.map(each => each.words)
  io.line(words)
  if (!(await confirmSigning(options, io))) {
    io.result({ dryRun: true, words }, () => 'Dry run: nothing was signed.')
    return
  }
  let signed = keys.threshold
  for (const file of files) signed = Math.min(signed, await signCertificateFile(file, trusted, keys, io))
  assertEnoughSignatures(path, { signed, threshold: keys.threshold })
}

/** Adds signatures to a certificate file, up to the threshold. Returns how many signatures the certificate has afterwards. */
async function signCertificateFile(
  { file, bytes: before, certificate }: CertificateFile,
  trusted: TrustState,
  { signers, ledger }: AdmissionKeys,
  io: Io
): Promise<number> {
  const { addCertificateSignature, countCertificateSignatures } = await import('@instar/signer/internal')
  const { peer, serial } = certificate
  await recordCertificate(certificate, ledger, io.now())
  let bytes = before
  for (const signer of signers) {
    if (countCertificateSignatures(trusted, bytes).signed >= countCertificateSignatures(trusted, bytes).threshold) break
    bytes = await addCertificateSignature(trusted, bytes, signer)
  }
  await writeAtomically(resolve(io.cwd, file), bytes)
  const { signed, threshold } = countCertificateSignatures(trusted, bytes)
  io.result({ peer, serial, signed, threshold }, () =>
    signed >= threshold
      ? `Signed by ${signed} of ${threshold} keys. Deliver it: instar proposal publish ${file}`
      : `Signed by ${signed} of ${threshold} keys. Send ${file} to the next signer.`
  )
  return signed
}

async function listCertificateFiles(path: string, io: Io): Promise<readonly string[]> {
  const at = resolve(io.cwd, path)
  return isFolder(at) ? (await readdir(at)).sort().map(name => join(path, name)) : [path]
}

const deliveryMessages: Readonly<Record<CertificateResponse['outcome'], string>> = {
  kept: 'The local peer uses it from now on.',
  handedOver: 'It was delivered to the peer.',
  waits: 'The peer is not reachable now. The local peer will deliver the certificate as soon as it is connected to it.'
}

/** A peer for which a certificate will be issued. The certificate names the peer's class and groups. */
export interface CertificateRecipient {
  readonly peer: string
  readonly class: string
  readonly groups: readonly string[]
  /** How long the new certificate is valid. Absent if it is valid until it is revoked. */
  readonly lifeMs?: number
  /** When the peer's current certificate expires (ISO 8601). Absent if it does not expire, or is unknown. */
  readonly until?: string
}

interface CertificateOverrides {
  readonly class?: string
  readonly group?: readonly string[]
}

/**
 * Returns the peers that are named on the command line, with the class and groups for their certificates.
 * - Without `terms.class`, a peer keeps the class that it announces. An unknown peer gets the class of the local peer.
 * - Without `terms.group`, a peer keeps the groups of its current certificate.
 *
 * @throws InstarError BadInput if a peer is revoked
 */
export function resolveCertificateRecipients(
  peers: readonly string[],
  terms: CertificateOverrides,
  status: PeerStatus,
  classes: readonly string[]
): readonly CertificateRecipient[] {
  const revoked = peers.filter(peer =>
    status.admission.excluded.some(each => each.peer === peer && each.upToEpoch === undefined)
  )
  if (revoked.length > 0)
    throw new InstarError(
      'BadInput',
      `${revoked.map(shortenPeerId).join(', ')} ${revoked.length === 1 ? 'is' : 'are'} revoked. Take back the revocation first: instar member revoke --undo ${revoked.join(' ')} --keys <dir>`
    )
  return peers.map(peer => {
    const known = peer === status.peer ? localPeerAsMember(status) : status.peers.find(each => each.peer === peer)
    const certificate = known?.certificate
    return {
      peer,
      class: terms.class ?? known?.class ?? resolveDefaultClass(status, classes),
      groups: terms.group ?? certificate?.groups ?? [],
      ...omitUndefined({ until: certificate?.expires, lifeMs: certificate?.memberMs })
    }
  })
}

/**
 * Returns the members whose certificate satisfies `matches`, including unreachable members and those with an expired certificate. Each
 * returned entry has the groups and the lifetime of the member's current certificate.
 */
export function selectMembersByCertificate(
  status: PeerStatus,
  matches: (certificate: CertificateStatus) => boolean
): readonly CertificateRecipient[] {
  // The status shows the local peer's certificate even if it is revoked. So look for the local peer in `expiries`, which omits revoked certificates.
  const isMember = status.admission.admitted || status.expiries.some(({ name }) => name === status.peer)
  const known = [...(isMember ? [localPeerAsMember(status)] : []), ...status.peers]
  return known.flatMap(({ peer, class: name, admitted, certificate }) => {
    if (certificate === undefined || !matches(certificate)) return []
    const { groups, expires: until, memberMs: lifeMs } = certificate
    // Trust a peer's announced class only if the peer is admitted, because only then has the class been verified.
    return { peer, class: admitted ? name : certificate.class, groups, ...omitUndefined({ until, lifeMs }) }
  })
}

/**
 * Whether a document, token or certificate expires within 400 days, and so is included in a renewal. With this margin, no expiry warning
 * appears for at least a year after a renewal.
 */
export function isDueForRenewal(expires: string | undefined, nowMs: number): boolean {
  return expires !== undefined && Date.parse(expires) - nowMs <= 400 * 86_400_000
}

/**
 * Returns the class of the local peer, which is the default class for new peers. If the local peer has no service, returns the only entry
 * of `classes`.
 * @throws InstarError BadInput if there is no such class
 */
export function resolveDefaultClass({ joined, class: name }: PeerStatus, classes: readonly string[] = []): string {
  const [only, other] = name === noServiceClassName ? classes : [name]
  if (joined && only !== undefined && other === undefined) return only
  const cause = joined ? 'has no service' : 'has not joined the network yet'
  throw new InstarError('BadInput', `The local peer ${cause}, so it has no class: give one with --class.`)
}

function localPeerAsMember({ peer, class: name, admission }: PeerStatus) {
  return { peer, class: name, admitted: admission.admitted, certificate: admission.certificate }
}
