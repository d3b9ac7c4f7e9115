import { writeFile } from 'node:fs/promises'
import { resolve, join } from 'node:path'
import { finiteOrUndefined, formatDuration, InstarError, type VersionLog } from '@instar/formats'
import type {
  Keystore,
  OnlineKeys,
  TrustState,
  AdmissionLedger,
  Certificate,
  CertificateInit,
  Signer
} from '@instar/signer/internal'
import { withControlClient } from '../control/connect.js'
import { CommandRefusedError } from '../exit-code.js'
import { isFolder } from '../files.js'
import { defaultKeystoreFolder, type Io } from '../io.js'
import { createPassphraseSource, type KeystoreCommandOptions } from '../options/keystore.js'

/**
 * Opens the keystore of `--keys` for signing. It asks for the passphrase only when a key signs.
 *
 * @throws CommandRefusedError if the clock of this machine is wrong
 */
export async function openKeystore(options: KeystoreCommandOptions, io: Io): Promise<Keystore> {
  if (options.keystore !== undefined) return options.keystore
  if (!isFolder(resolve(io.cwd, options.keys)))
    throw new InstarError(
      'BadInput',
      `There are no keys in ${options.keys}: name their folder with --keys or INSTAR_KEYS.`
    )
  const { loadKeystore } = await import('@instar/signer/internal')
  const keystore = await loadKeystore(resolve(io.cwd, options.keys), {
    passphrase: createPassphraseSource(options, io)
  })
  await assertClockIsCorrect(options, io)
  return keystore
}

/**
 * Like {@link openKeystore}, for a command that also works without keys. Returns undefined if `--keys` names the default folder and that
 * folder does not exist. Any other missing folder is an error.
 */
export async function maybeOpenKeystore(options: KeystoreCommandOptions, io: Io): Promise<Keystore | undefined> {
  return options.keys === defaultKeystoreFolder && !isFolder(resolve(io.cwd, defaultKeystoreFolder))
    ? undefined
    : openKeystore(options, io)
}

/** Writes a `.gitignore` into the keystore if it has the default location, which is often inside a project's repository. */
export async function addGitignoreToDefaultKeystore(keys: string, io: Io): Promise<void> {
  if (keys === defaultKeystoreFolder) await writeFile(resolve(io.cwd, keys, '.gitignore'), '*\n')
}

/** An opened keystore and its folder. */
export interface OpenedKeystore {
  readonly keys: string
  readonly keystore: Keystore
}

/**
 * Returns the options with the opened keystore. Call it before the slow build, so that later steps reuse the keystore and the user types
 * the passphrase only once.
 */
export async function withOpenedKeystore<Options extends KeystoreCommandOptions>(
  options: Options,
  io: Io
): Promise<Options & OpenedKeystore> {
  return { ...options, keystore: await openKeystore(options, io) }
}

/** Maximum allowed clock skew. Peers use the same limit. */
const clockSkewMsMax = 5 * 60_000

/**
 * Refuses to sign if this machine's clock is wrong, because the signed document would expire too late or too early. It compares the clock
 * with those of the local peer and its neighbours.
 *
 * @throws CommandRefusedError if the clock differs by more than 5 minutes, unless `trustClock` is set
 */
async function assertClockIsCorrect(options: KeystoreCommandOptions, io: Io): Promise<void> {
  if (options.trustClock === true) return
  const { clock } = await withControlClient(options, io, async client => client.status())
  const aheadMs = io.now() - Date.parse(clock.now) + (clock.aheadMs ?? 0)
  if (Math.abs(aheadMs) <= clockSkewMsMax) return
  const others = clock.aheadMs === undefined ? 'that of the peer' : 'those of most neighbours of the peer'
  throw new CommandRefusedError(
    `The clock of this machine is ${formatDuration(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'} ${others}, so nothing was signed. Set the clock, or use --trust-clock if the other clocks are wrong.`
  )
}

/** Returns the snapshot and timestamp keys of a keystore, or undefined if either key is missing or not accepted by the network. */
export async function findOnlineKeys(keystore: Keystore, trusted: TrustState): Promise<OnlineKeys | undefined> {
  const { authorizedKeyIds } = await import('@instar/signer/internal')
  const find = (role: 'snapshot' | 'timestamp') => {
    const authorized = authorizedKeyIds(trusted, role)
    return keystore.keysFor(role).find(({ key }) => authorized.includes(key.keyId))
  }
  const [snapshot, timestamp] = [find('snapshot'), find('timestamp')]
  return snapshot === undefined || timestamp === undefined ? undefined : { snapshot, timestamp }
}

/** Like {@link findOnlineKeys}, but throws if a key is missing. @throws InstarError KeyNotAuthorized */
export async function requireOnlineKeys(keystore: Keystore, trusted: TrustState): Promise<OnlineKeys> {
  const keys = await findOnlineKeys(keystore, trusted)
  if (keys !== undefined) return keys
  throw new InstarError(
    'KeyNotAuthorized',
    `${keystore.directory} lacks a snapshot key or a timestamp key of this network: ask a holder of the online keys to run the command.`
  )
}

/** A keystore's keys for signing peer certificates, and its ledger of issued certificates. */
export interface AdmissionKeys {
  /**
   * The keystore's admission keys, limited to the `threshold` number that a certificate needs. If the keystore has fewer, other keystores
   * must add signatures.
   */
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
export async function loadAdmissionKeys(
  options: KeystoreCommandOptions,
  trusted: TrustState,
  io: Io
): Promise<AdmissionKeys> {
  const { authorizedKeyIds, openAdmissionLedger, signatureThresholdOf } = await import('@instar/signer/internal')
  const keystore = await openKeystore(options, io)
  const holders = authorizedKeyIds(trusted, 'admission')
  const threshold = signatureThresholdOf(trusted, 'admission')
  const signers = findSignersByKeyId(holders, keystore)
  if (signers.length === 0)
    throw new InstarError(
      'KeyNotAuthorized',
      holders.length === 0
        ? 'This network has no admission key yet: the holders of the targets keys add one with instar keys rotate --add <file>.'
        : `${options.keys} contains no admission key of this network.`,
      { detail: { role: 'admission' } }
    )
  const ledger = openAdmissionLedger(join(keystore.directory, admissionLedgerFile))
  return { signers: signers.slice(0, threshold), threshold, ledger }
}

/** Signs a certificate and records it in the keystore's ledger. @throws InstarError BadInput */
export async function signAndRecordCertificate(
  init: CertificateInit,
  { signers, ledger }: Pick<AdmissionKeys, 'signers' | 'ledger'>
): Promise<{ readonly bytes: Uint8Array; readonly certificate: Certificate }> {
  const { issueCertificate, parseCertificate } = await import('@instar/signer/internal')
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
  const fields = { class: name, groups: [...groups], expiresMs: finiteOrUndefined(expiresMs) }
  await ledger.record({ network, kind: 'certificate', serial, peer, ...fields, atMs })
}

/** Refuses a class name that the network does not have, which is usually a typing error. @throws InstarError BadInput */
export function assertClassIsKnown(className: string, log: VersionLog): void {
  const known = [...new Set(log.flatMap(({ descriptor }) => descriptor.classes.map(each => each.newClass)))]
  if (known.includes(className)) return
  throw new InstarError('BadInput', `The network has no class ${className}. Its classes are ${known.join(', ')}.`)
}

/** Returns a signer for each of the given key ids that the keystore can sign with. */
export function findSignersByKeyId(keyIds: readonly string[], { keys }: Keystore): Signer[] {
  return keys.flatMap(({ key, signer }) => (signer !== undefined && keyIds.includes(key.keyId) ? [signer] : []))
}
