import { resolve } from 'node:path'
import type { MetadataRole, NewKey } from '@instar/signer'
import { InstarError } from '@instar/core'
import { readKeyMaterial, type KeyMaterial } from '../authoring/key-material.js'
import type { Command } from '../command.js'
import { addDryRunOption, addJsonOption, type JsonOptions, type WriteOptions } from '../options/common.js'
import { parseRole, roleWords } from '../options/key-role.js'
import {
  addNewPassphraseOptions,
  newProtectionOf,
  unencryptedWords,
  type NewPassphraseOptions
} from '../options/passphrase.js'

interface Options extends JsonOptions, WriteOptions, NewPassphraseOptions {
  readonly keys: string
  readonly role?: MetadataRole
  readonly oldPassphraseFile?: string
  readonly signTimeout: number
}

export function addKeysImport(keys: Command): void {
  const command = keys
    .command('import')
    .argument(
      '<file>',
      'a private key (PKCS#8 PEM, encrypted or not), a public key (PEM), or the output of instar keys export-public'
    )
    .argument('[command...]', 'after --: a program that signs with this key, and its arguments')
    .summary('add an existing key to a keystore')
    .description(
      'Adds a private or public key to a keystore. A private key is encrypted with the passphrase of the keystore. For a key in a hardware token or a signing agent, import the public key, and name a signing program after "--". That program must read the data from standard input, and write the signature to standard output. A public key without a signing program is stored for reference only.'
    )
    .requiredOption('--keys <dir>', 'the keystore; created if it does not exist')
    .option(
      '--role <role>',
      'the role of the key (default: the role in the file, if instar keys export-public wrote the file)',
      parseRole
    )
    .option(
      '--old-passphrase-file <file>',
      'read the passphrase of the imported key from this private file (default: a prompt)'
    )
    .duration('--sign-timeout <duration>', 'how long the signing program may take for one signature', '1m')
    .addHelpText(
      'after',
      `
Roles:
${roleWords}

Examples:
  $ instar keys import ./old-key.pem --role targets --keys ./keys
  $ instar keys import ./token.pub.pem --role targets --keys ./keys -- sign-with-token --slot 2
  $ instar keys import ./alice.json --keys ./keys`
    )
    .run(async (io, file: string, program: readonly string[], options: Options) => {
      const material = await readKeyMaterial(resolve(io.cwd, file), options, io)
      const role = options.role ?? material.role
      if (role === undefined)
        throw new InstarError('BadInput', `${file} does not name the role of the key: give it with --role.`)
      const added = newKeyOf(material, program, options)
      const { keyId, scheme } = material.key
      const how = howOf(added)
      const record = { role, keyId, scheme, protection: how }
      if (options.dryRun === true) {
        io.result({ dryRun: true, ...record }, () => `Would add key ${keyId.slice(0, 8)} for ${role} (${how}).`)
        return
      }
      const { addKeys } = await import('@instar/signer')
      const protection = 'pair' in added ? await newProtectionOf(options, io) : 'unencrypted'
      const [kept] = await addKeys(resolve(io.cwd, options.keys), [{ role, ...added }], protection)
      const isOpen = 'pair' in added && protection === 'unencrypted'
      io.result({ ...record, protection: isOpen ? 'none' : how, file: kept }, () => [
        `Key ${keyId.slice(0, 8)} for ${role} is in ${kept ?? ''}.`,
        ...(isOpen ? [io.style('yellow', unencryptedWords)] : []),
        ...('pair' in added
          ? [`${file} still contains the private key: delete it after you have backed up the keystore.`]
          : [])
      ])
    })
  addJsonOption(addDryRunOption(addNewPassphraseOptions(command)))
}

function newKeyOf({ pair, key }: KeyMaterial, program: readonly string[], { signTimeout }: Options): NewKey {
  if (pair !== undefined) {
    if (program.length === 0) return { pair }
    throw new InstarError(
      'BadInput',
      'A signing command needs the public key only: import that instead of the private key.'
    )
  }
  return program.length === 0 ? { key, elsewhere: true } : { key, command: program, timeoutMs: signTimeout }
}

function howOf(added: NewKey): 'passphrase' | 'command' | 'elsewhere' {
  if ('pair' in added) return 'passphrase'
  return 'command' in added ? 'command' : 'elsewhere'
}
