import { resolve } from 'node:path'
import { InstarError } from '@instar/formats'
import type {
  Keystore,
  MetadataRole,
  NewKeyProtection,
  PassphraseSource,
  SignatureScheme
} from '@instar/signer/internal'
import { createChoiceParser } from './values.js'
import type { CliCommand } from '../command.js'
import { type Io, passphraseEnvVariable } from '../io.js'
import type { PeerCommandOptions } from './global.js'

/** Options of a command that signs documents. Such a command needs a running peer. */
export interface KeystoreCommandOptions extends PeerCommandOptions, PassphraseOptions {
  readonly keys: string
  readonly trustClock?: true
  /** The keystore of `--keys`, if an earlier step of the command has opened it. */
  readonly keystore?: Keystore
}

/** The options that a command needs only when it signs. The list omits `--keys`. */
export const keystoreFlags = ['--passphrase-file', '--trust-clock']

export function addKeystoreOptions(command: CliCommand): CliCommand {
  return addPassphraseOption(command).option(
    '--trust-clock',
    'sign even if the clock of this machine differs from the clocks of other peers'
  )
}

export interface PassphraseOptions {
  readonly passphraseFile?: string
}

/** `passphrase` is false if the user gives `--no-passphrase`, and otherwise true. */
export interface NewPassphraseOptions extends PassphraseOptions {
  readonly passphrase: boolean
}

export function addPassphraseOption(command: CliCommand): CliCommand {
  return command.option(
    '--passphrase-file <file>',
    'read the passphrase of the keys from the first line of this file, which must be private (default: $INSTAR_PASSPHRASE, or a prompt)'
  )
}

export function addNewPassphraseOptions(command: CliCommand): CliCommand {
  return addPassphraseOption(command).option(
    '--no-passphrase',
    'do not encrypt the private keys; only for experiments, because anyone who can read the files can sign'
  )
}

export const unencryptedKeysWarning = 'The private keys are not encrypted: anyone who can read these files can sign.'

/**
 * Returns a callback that supplies a key's passphrase on demand. The callback reads the passphrase file or the environment, and otherwise
 * prompts the user.
 */
export function createPassphraseSource(options: PassphraseOptions, io: Io): PassphraseSource {
  return async ({ file, wrong }) => {
    const given = await findConfiguredPassphrase(options, io)
    if (given !== undefined) return given
    if (io.canAsk) return io.askSecret(`${wrong === 0 ? '' : 'The passphrase is wrong. '}Passphrase of ${file}: `)
    throw new InstarError(
      'KeyLocked',
      `${file} is encrypted, and there is no terminal to ask for its passphrase: use --passphrase-file <file> or set ${passphraseEnvVariable}.`,
      { detail: { path: file } }
    )
  }
}

/**
 * Returns the passphrase that encrypts new keys, or `unencrypted`. On a terminal, the user types a new passphrase twice.
 *
 * @throws InstarError BadInput if there is no passphrase, or if the user types two different ones
 */
export async function resolveNewKeyProtection(options: NewPassphraseOptions, io: Io): Promise<NewKeyProtection> {
  const { assertUsablePassphrase } = await import('@instar/signer/internal')
  if (!options.passphrase) {
    if (options.passphraseFile === undefined) return 'unencrypted'
    throw new InstarError(
      'BadInput',
      '--passphrase-file and --no-passphrase contradict each other: use only one of them.'
    )
  }
  const passphrase =
    (await findConfiguredPassphrase(options, io)) ?? (await askForNewPassphrase(io, assertUsablePassphrase))
  assertUsablePassphrase(passphrase)
  return { passphrase }
}

async function findConfiguredPassphrase(options: PassphraseOptions, io: Io): Promise<string | undefined> {
  if (options.passphraseFile !== undefined) {
    const { readPassphraseFile } = await import('@instar/signer/internal')
    return readPassphraseFile(resolve(io.cwd, options.passphraseFile))
  }
  const set = io.env[passphraseEnvVariable]
  return set === '' ? undefined : set
}

async function askForNewPassphrase(io: Io, check: (passphrase: string) => void): Promise<string> {
  if (!io.canAsk)
    throw new InstarError(
      'BadInput',
      `The new private keys need a passphrase, and there is no terminal to ask for one: use --passphrase-file <file>, set ${passphraseEnvVariable}, or leave the keys unencrypted with --no-passphrase.`
    )
  const first = await io.askSecret('New passphrase for the private keys: ')
  check(first)
  if ((await io.askSecret('Repeat the passphrase: ')) === first) return first
  throw new InstarError('BadInput', 'The two passphrases differ, so nothing was changed. Try again.')
}

/**
 * All key roles, in the order in which a keystore lists them. The signer package has the same list, but loading that package would slow
 * down the help.
 */
const roleDescriptions: Readonly<Record<MetadataRole, string>> = {
  root: 'authorizes the keys of the other roles',
  targets: 'signs upgrades; held by the authors',
  snapshot: 'signs the list of the current trust documents (online key)',
  timestamp: 'confirms regularly that the trust documents are current (online key)',
  halt: 'halts and resumes versions',
  admission: 'admits and revokes peers'
}
const schemes: Readonly<Record<SignatureScheme, true>> = { ed25519: true, 'ecdsa-sha2-nistp256': true }

export const keyRolesHelpText = [
  '',
  'Roles:',
  ...Object.entries(roleDescriptions).map(([role, description]) => `  ${role.padEnd(11)}${description}`)
].join('\n')

export const parseKeyRole = createChoiceParser('role', Object.keys(roleDescriptions) as MetadataRole[])

export const parseSignatureScheme = createChoiceParser('scheme', Object.keys(schemes) as SignatureScheme[])
