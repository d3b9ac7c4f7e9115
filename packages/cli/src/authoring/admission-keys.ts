import { join } from 'node:path'
import { InstarError } from '@instar/core'
import type { AdmissionLedger, Certificate, CertificateInit, Signer, TrustState } from '@instar/signer'
import type { Io } from '../io.js'
import type { KeystoreOptions } from '../options/keystore.js'
import { openKeystore } from './open-keystore.js'

/** A keystore's keys for signing peer certificates, and its ledger of issued certificates. */
export interface AdmissionKeys {
  /** The keystore's admission keys, at most `threshold` of them. With fewer than `threshold`, other keystores must add signatures. */
  readonly signers: readonly Signer[]
  readonly threshold: number
  readonly ledger: AdmissionLedger
}

export const admissionLedgerFile = 'admissions'

/**
 * Reads the admission keys from a keystore.
 *
 * @throws InstarError KeyNotAuthorized if the keystore has no admission key of this network
 */
export async function admissionKeysOf(
  options: KeystoreOptions & { readonly keys: string },
  trusted: TrustState,
  io: Io
): Promise<AdmissionKeys> {
  const { authorizedKeys, openAdmissionLedger, thresholdOf } = await import('@instar/signer')
  const keystore = await openKeystore(options, io)
  const holders = authorizedKeys(trusted, 'admission')
  const threshold = thresholdOf(trusted, 'admission')
  const signers = keystore.keys.flatMap(({ key, signer }) =>
    signer !== undefined && holders.includes(key.keyId) ? [signer] : []
  )
  if (signers.length === 0)
    throw new InstarError(
      'KeyNotAuthorized',
      holders.length === 0
        ? 'This network has no admission key yet: the holders of the targets keys add one with instar network rotate --add <file>.'
        : `${options.keys} contains no admission key of this network.`,
      { detail: { role: 'admission' } }
    )
  const ledger = openAdmissionLedger(join(keystore.directory, admissionLedgerFile))
  return { signers: signers.slice(0, threshold), threshold, ledger }
}

/** Signs a certificate and records it in the keystore's ledger. @throws InstarError BadInput */
export async function signCertificate(
  init: CertificateInit,
  { signers, ledger }: Pick<AdmissionKeys, 'signers' | 'ledger'>
): Promise<{ readonly bytes: Uint8Array; readonly certificate: Certificate }> {
  const { issueCertificate, parseCertificate } = await import('@instar/signer')
  const bytes = await issueCertificate(init, signers)
  const certificate = parseCertificate(bytes, init.network)
  await recordCertificate(certificate, ledger, init.nowMs)
  return { bytes, certificate }
}

/**
 * Records a certificate in the keystore's ledger. Call this before handing out the certificate, so that a crash cannot leave a valid
 * certificate unrecorded.
 */
export async function recordCertificate(
  { network, peer, class: name, groups, serial, expiresMs }: Certificate,
  ledger: AdmissionLedger,
  atMs: number
): Promise<void> {
  await ledger.record({ network, kind: 'certificate', serial, peer, class: name, groups: [...groups], expiresMs, atMs })
}

/** Refuses a class name that the network does not have, which is usually a typing error. @throws InstarError BadInput */
export function assertClassIsKnown(
  className: string,
  upgrades: readonly { readonly descriptor: { readonly classes: readonly { readonly newClass: string }[] } }[]
): void {
  const known = [...new Set(upgrades.flatMap(({ descriptor }) => descriptor.classes.map(each => each.newClass)))]
  if (known.includes(className)) return
  throw new InstarError('BadInput', `The network has no class ${className}. Its classes are ${known.join(', ')}.`)
}
