import { readdir, readFile, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { certificateBytesMax, InstarError, messageOf } from '@instar/core'
import type { TrustState } from '@instar/signer'
import { admissionKeysOf, recordCertificate, type AdmissionKeys } from '../authoring/admission-keys.js'
import { deliveryWords } from '../authoring/delivery-words.js'
import { readTrustAfter } from '../authoring/trust-after.js'
import { writeAtomically } from '../authoring/write-atomically.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { addKeystoreOptions, type KeystoreOptions } from '../options/keystore.js'
import { addAfterOption } from '../options/proposal.js'

export function addCertificateAdd(certificate: Command): void {
  const command = certificate
    .command('add')
    .argument('<files...>', 'files or folders written by instar admit --out')
    .summary('deliver certificates')
    .description(
      'Passes certificates to the local peer. If a certificate is for the local peer, it takes effect immediately. If a certificate is for another peer, the local peer delivers it as soon as the two peers are connected. Use this command after instar admit --out.'
    )
    .examples('instar certificate add peer.json --data ./one')
    .run(async (io, files: readonly string[], options: PeerOptions) => {
      for (const file of await filesIn(files, io)) {
        const bytes = await readCertificateFile(file, io)
        const answer = await withPeer(options, io, async client => client.submitCertificate(bytes))
        const { peer, certificate: taken, outcome } = answer
        io.result({ ...answer }, () => `${file} admits ${peer} until ${taken.expires}. ${deliveryWords(outcome)}`)
      }
    })
  addPeerOptions(command)
}

interface SignOptions extends KeystoreOptions {
  readonly keys: string
  readonly after?: readonly string[]
}

export function addCertificateSign(certificate: Command): void {
  const command = certificate
    .command('sign')
    .argument('<files...>', 'files or folders with certificates that need more signatures')
    .summary('add your signature to certificates')
    .description(
      'Shows which peer each certificate admits, and adds the signatures of the admission keys in your keystore. Once enough keys have signed, deliver the certificate with instar certificate add.'
    )
    .requiredOption('--keys <dir>', 'the keystore with an admission key')
    .examples('instar certificate sign peer.json --keys ./keys')
    .run(async (io, files: readonly string[], options: SignOptions) => {
      const trusted = await withPeer(options, io, client => readTrustAfter(client, options.after ?? [], io))
      const keys = await admissionKeysOf(options, trusted, io)
      for (const file of await filesIn(files, io)) await signFile(file, trusted, keys, io)
    })
  addPeerOptions(addAfterOption(addKeystoreOptions(command)))
}

async function signFile(file: string, trusted: TrustState, { signers, ledger }: AdmissionKeys, io: Io): Promise<void> {
  const { addSignature, parseCertificate, signatureCount } = await import('@instar/signer')
  const before = await readCertificateFile(file, io)
  const certificate = parseCertificate(before, trusted.network)
  const { peer, class: name, groups, serial, expiresMs } = certificate
  io.line(
    `${file} admits ${peer} as ${name}${groups.length > 0 ? ` in ${groups.join(', ')}` : ''} until ${new Date(expiresMs).toISOString()}.`
  )
  await recordCertificate(certificate, ledger, io.now())
  let bytes = before
  for (const signer of signers) {
    if (signatureCount(trusted, bytes).signed >= signatureCount(trusted, bytes).threshold) break
    bytes = await addSignature(trusted, bytes, signer)
  }
  await writeAtomically(resolve(io.cwd, file), bytes)
  const { signed, threshold } = signatureCount(trusted, bytes)
  io.result({ peer, serial, signed, threshold }, () =>
    signed >= threshold
      ? `Signed by ${signed} of ${threshold} keys. Deliver it: instar certificate add ${file}`
      : `Signed by ${signed} of ${threshold} keys. Send ${file} to the next signer.`
  )
}

async function filesIn(paths: readonly string[], io: Io): Promise<readonly string[]> {
  const found = await Promise.all(
    paths.map(async path => {
      const at = resolve(io.cwd, path)
      // Ignore the error: reading the file will fail too, with a better message.
      const isFolder = await stat(at).then(
        entry => entry.isDirectory(),
        () => false
      )
      return isFolder ? (await readdir(at)).sort().map(name => join(path, name)) : [path]
    })
  )
  return found.flat()
}

async function readCertificateFile(file: string, io: Io): Promise<Uint8Array> {
  const path = resolve(io.cwd, file)
  let bytes: Uint8Array
  try {
    bytes = new Uint8Array(await readFile(path))
  } catch (cause) {
    throw new InstarError('BadInput', `${path} cannot be read: ${messageOf(cause)}.`, { cause })
  }
  if (bytes.byteLength <= certificateBytesMax) return bytes
  throw new InstarError('BadInput', `${path} is larger than any certificate.`)
}
