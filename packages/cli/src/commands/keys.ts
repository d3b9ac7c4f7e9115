import { resolve } from 'node:path'
import { formatCount, InstarError } from '@instar/formats'
import type { KeyPair, KeyProtection, MetadataRole, NewKey, PublicKey, SignatureScheme } from '@instar/signer/internal'
import { readInputFile } from '../files.js'
import type { CliCommand } from '../command.js'
import type { Io } from '../io.js'
import { addDryRunOption, type DryRunOptions, type JsonOptions } from '../options/global.js'
import {
  addNewPassphraseOptions,
  keyRolesHelpText,
  type NewPassphraseOptions,
  parseKeyRole,
  parseSignatureScheme,
  resolveNewKeyProtection,
  unencryptedKeysWarning
} from '../options/keystore.js'
import { addGitignoreToDefaultKeystore } from '../trust/keystore.js'
import { toRepeatableParser } from '../options/values.js'

export function addKeysCommands(keys: CliCommand): void {
  for (const add of [addKeysCreate, addKeysList, addKeysImport, addKeysExport]) add(keys)
}

interface CreateOptions extends JsonOptions, DryRunOptions, NewPassphraseOptions {
  readonly keys: string
  readonly role: readonly MetadataRole[]
  readonly scheme: SignatureScheme
}

function addKeysCreate(keys: CliCommand): void {
  const command = keys
    .command('create')
    .summary('create a key')
    .description(
      'Creates a key for a role and stores it in a keystore, encrypted with a passphrase. The network accepts the key only after the key has been added to the role. To have the key added, send the output of instar keys export to the holders of the root keys. For a halt or admission key, send the output to the holders of the targets keys instead.'
    )
    .keysOption('the keystore; created if it does not exist')
    .requiredOption(
      '--role <role>',
      'the role of the key; repeat the option to create several keys',
      toRepeatableParser(parseKeyRole)
    )
    .option(
      '--scheme <scheme>',
      'ed25519, or ecdsa-sha2-nistp256 for hardware without ed25519',
      parseSignatureScheme,
      'ed25519'
    )
    .withoutGlobals('--data', '--timeout')
    .addHelpText('after', keyRolesHelpText)
    .examples(
      'instar keys create --keys ./keys --role targets',
      'instar keys create --keys ./online --role snapshot --role timestamp --passphrase-file ./secret'
    )
    .run(async (io, options: CreateOptions) => {
      const directory = resolve(io.cwd, options.keys)
      if (options.dryRun === true) {
        const record = { dryRun: true, roles: options.role, scheme: options.scheme, keys: directory }
        io.result(record, () => `Would create ${formatCount(options.role.length, 'key')} in ${options.keys}.`)
        return
      }
      const { addKeysToKeystore, createKeyPair } = await import('@instar/signer/internal')
      const protection = await resolveNewKeyProtection(options, io)
      const made = options.role.map(role => ({ role, pair: createKeyPair(options.scheme) }))
      const files = await addKeysToKeystore(directory, made, protection)
      await addGitignoreToDefaultKeystore(options.keys, io)
      made.forEach(({ role, pair }, i) => {
        const { keyId, scheme } = pair.key
        const record = { role, keyId, scheme, encrypted: protection !== 'unencrypted', file: files[i] }
        io.result(record, () => `Key ${keyId.slice(0, 8)} for ${role} is in ${files[i] ?? ''}.`)
      })
      if (protection === 'unencrypted') io.line(io.style('yellow', unencryptedKeysWarning))
      io.line([
        'To have it added to the network, export its public key:',
        `  instar keys export --keys ${options.keys}`
      ])
    })
  addDryRunOption(addNewPassphraseOptions(command))
}

function addKeysList(keys: CliCommand): void {
  keys
    .command('list')
    .summary('list the keys of a keystore')
    .description(
      'Lists the keys of a keystore, and how each private key is protected. No passphrase is needed, and private keys are never printed. To see which keys the network accepts, use instar network show.'
    )
    .keysOption('the keystore')
    .withoutGlobals('--data', '--timeout')
    .examples('instar keys list --keys ./keys')
    .run(async (io, options: JsonOptions & { keys: string }) => {
      const { loadKeystore } = await import('@instar/signer/internal')
      const keystore = await loadKeystore(resolve(io.cwd, options.keys))
      const rows = keystore.keys.map(({ role, key, protection, file }) => ({
        role,
        keyId: key.keyId,
        scheme: key.scheme,
        public: key.public,
        protection,
        file
      }))
      if (io.isJson) for (const row of rows) io.result(row, () => '')
      else
        io.line(
          io.table(
            ['ROLE', 'KEY ID', 'SCHEME', 'PROTECTED BY', 'FILE'],
            rows.map(row => [row.role, row.keyId, row.scheme, protectionLabels[row.protection], row.file])
          )
        )
    })
}

const protectionLabels: Readonly<Record<KeyProtection, string>> = {
  passphrase: 'a passphrase',
  none: 'file permissions only',
  command: 'the command that signs',
  elsewhere: 'public key only'
}

interface ImportOptions extends JsonOptions, DryRunOptions, NewPassphraseOptions {
  readonly keys: string
  readonly role?: MetadataRole
  readonly oldPassphraseFile?: string
  readonly timeout: number
}

function addKeysImport(keys: CliCommand): void {
  const command = keys
    .command('import')
    .argument(
      '<file>',
      'a private key (PKCS#8 PEM, encrypted or not), a public key (PEM), or the output of instar keys export'
    )
    .argument('[command...]', 'after --: a program that signs with this key, and its arguments')
    .summary('add an existing key to a keystore')
    .description(
      'Adds a private or public key to a keystore. A private key is encrypted with the passphrase of the keystore. For a key in a hardware token or a signing agent, import the public key, and name a signing program after "--". That program must read the data from standard input, and write the signature to standard output, within --timeout. A public key without a signing program is stored for reference only.'
    )
    .keysOption('the keystore; created if it does not exist')
    .option(
      '--role <role>',
      'the role of the key (default: the role in the file, if instar keys export wrote the file)',
      parseKeyRole
    )
    .option(
      '--old-passphrase-file <file>',
      'read the passphrase of the imported key from this private file (default: a prompt)'
    )
    .timeout('1m')
    .withoutGlobals('--data')
    .addHelpText('after', keyRolesHelpText)
    .examples(
      'instar keys import ./old-key.pem --role targets --keys ./keys',
      'instar keys import ./token.pub.pem --role targets --keys ./keys -- sign-with-token --slot 2',
      'instar keys import ./alice.json --keys ./keys'
    )
    .run(async (io, file: string, program: readonly string[], options: ImportOptions) => {
      const material = await readKeyMaterial(resolve(io.cwd, file), options, io)
      if (program.length === 0) command.refuseOptions(['--timeout'], 'without a signing program')
      if (material.pair === undefined)
        command.refuseOptions(['--passphrase-file', '--old-passphrase-file'], 'on a public key')
      const role = options.role ?? material.role
      if (role === undefined)
        throw new InstarError('BadInput', `${file} does not name the role of the key: give it with --role.`)
      const added = toNewKey(material, program, options)
      const { keyId, scheme } = material.key
      const how = classifyKeyProtection(added)
      const record = { role, keyId, scheme, protection: how }
      if (options.dryRun === true) {
        io.result({ dryRun: true, ...record }, () => `Would add key ${keyId.slice(0, 8)} for ${role} (${how}).`)
        return
      }
      const { addKeysToKeystore } = await import('@instar/signer/internal')
      const protection = 'pair' in added ? await resolveNewKeyProtection(options, io) : 'unencrypted'
      const [kept] = await addKeysToKeystore(resolve(io.cwd, options.keys), [{ role, ...added }], protection)
      await addGitignoreToDefaultKeystore(options.keys, io)
      const isOpen = 'pair' in added && protection === 'unencrypted'
      io.result({ ...record, protection: isOpen ? 'none' : how, file: kept }, () => [
        `Key ${keyId.slice(0, 8)} for ${role} is in ${kept ?? ''}.`,
        ...(isOpen ? [io.style('yellow', unencryptedKeysWarning)] : []),
        ...('pair' in added
          ? [`${file} still contains the private key: delete it after you have backed up the keystore.`]
          : [])
      ])
    })
  addDryRunOption(addNewPassphraseOptions(command))
}

function toNewKey({ pair, key }: KeyMaterial, program: readonly string[], { timeout }: ImportOptions): NewKey {
  if (pair !== undefined) {
    if (program.length === 0) return { pair }
    throw new InstarError(
      'BadInput',
      'A signing command needs the public key only: import that instead of the private key.'
    )
  }
  return program.length === 0 ? { key, elsewhere: true } : { key, command: program, timeoutMs: timeout }
}

function classifyKeyProtection(added: NewKey): 'passphrase' | 'command' | 'elsewhere' {
  if ('pair' in added) return 'passphrase'
  return 'command' in added ? 'command' : 'elsewhere'
}

interface ExportOptions extends JsonOptions {
  readonly keys: string
  readonly role?: MetadataRole
}

function addKeysExport(keys: CliCommand): void {
  keys
    .command('export')
    .argument('[key]', 'the first digits of a key id (default: all keys)')
    .summary('print public keys')
    .description(
      'Prints public keys as JSON, one per line. Send the output to the signers of the network, so that they can add your key with instar keys rotate. The output is not secret. The signers should confirm the key id with you over another channel, to be sure that the key is yours.'
    )
    .keysOption('the keystore')
    .option('--role <role>', 'only keys for this role', parseKeyRole)
    .withoutGlobals('--data', '--timeout')
    .examples('instar keys export --keys ./keys --role targets > alice.json', 'instar keys export 3fa9c1 --keys ./keys')
    .run(async (io, digits: string | undefined, options: ExportOptions) => {
      const { encodeExportedKey, loadKeystore } = await import('@instar/signer/internal')
      const { keys: all, directory } = await loadKeystore(resolve(io.cwd, options.keys))
      const chosen = all
        .filter(({ role }) => options.role === undefined || role === options.role)
        .filter(({ key }) => digits === undefined || key.keyId.startsWith(digits.toLowerCase()))
      if (chosen.length === 0)
        throw new InstarError('KeyNotFound', `${directory} has no such key: list its keys with instar keys list.`)
      io.out(chosen.map(encodeExportedKey))
    })
}

interface KeyMaterial {
  readonly key: PublicKey
  /** The private and public key. Absent if the file contains only a public key. */
  readonly pair?: KeyPair
  /** The role that the key was created for. Only files from `instar keys export` contain it. */
  readonly role?: MetadataRole
}

/**
 * Reads a private key (PEM), a public key (PEM) or an exported key (JSON).
 *
 * @throws InstarError BadInput for any other content, KeyUnsafe if other users can read the private key, KeyLocked for a wrong passphrase
 */
async function readKeyMaterial(path: string, options: ImportOptions, io: Io): Promise<KeyMaterial> {
  const { assertOwnerOnlyAccess, importPublicKey, parseExportedKey } = await import('@instar/signer/internal')
  const text = (await readInputFile(path)).toString()
  if (text.trimStart().startsWith('{')) return parseExportedKey(text)
  if (!/-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----/.test(text)) {
    try {
      return { key: importPublicKey(text) }
    } catch {
      throw new InstarError('BadInput', `${path} contains no Ed25519 or ECDSA P-256 key in a supported format.`)
    }
  }
  await assertOwnerOnlyAccess(path)
  const pair = await importPrivateKey(path, text, options, io)
  return { key: pair.key, pair }
}

async function importPrivateKey(path: string, pem: string, options: ImportOptions, io: Io): Promise<KeyPair> {
  const { importKeyPair } = await import('@instar/signer/internal')
  const isEncrypted = /-----BEGIN ENCRYPTED |^Proc-Type: 4,ENCRYPTED/m.test(pem)
  const passphrase = isEncrypted ? await readOldPassphrase(path, options, io) : undefined
  try {
    return importKeyPair(pem, passphrase)
  } catch {
    // Leave out the cause of the error, because it can contain parts of the private key.
    throw isEncrypted
      ? new InstarError('KeyLocked', `The passphrase of ${path} is wrong, or the key type is not supported.`)
      : new InstarError('BadInput', `${path} contains no private key for Ed25519 or ECDSA P-256.`)
  }
}

async function readOldPassphrase(path: string, { oldPassphraseFile }: ImportOptions, io: Io): Promise<string> {
  if (oldPassphraseFile !== undefined) {
    const { readPassphraseFile } = await import('@instar/signer/internal')
    return readPassphraseFile(resolve(io.cwd, oldPassphraseFile))
  }
  if (io.canAsk) return io.askSecret(`Passphrase of ${path}: `)
  throw new InstarError(
    'KeyLocked',
    `${path} is encrypted, and there is no terminal to ask for its passphrase: use --old-passphrase-file <file>.`
  )
}
