import { resolve } from 'node:path'
import type { MetadataRole, Scheme } from '@instar/signer'
import type { Command } from '../command.js'
import { addDryRunOption, addJsonOption, type JsonOptions, type WriteOptions } from '../options/common.js'
import { collectRole, parseScheme, roleWords } from '../options/key-role.js'
import {
  addNewPassphraseOptions,
  newProtectionOf,
  unencryptedWords,
  type NewPassphraseOptions
} from '../options/passphrase.js'

interface Options extends JsonOptions, WriteOptions, NewPassphraseOptions {
  readonly keys: string
  readonly role: readonly MetadataRole[]
  readonly scheme: Scheme
}

export function addKeysCreate(keys: Command): void {
  const command = keys
    .command('create')
    .summary('create a key')
    .description(
      'Creates a key for a role and stores it in a keystore, encrypted with a passphrase. The network accepts the key only after the key has been added to the role. To have the key added, send the output of instar keys export-public to the holders of the root keys. For a halt or admission key, send the output to the holders of the targets keys instead.'
    )
    .requiredOption('--keys <dir>', 'the keystore; created if it does not exist')
    .requiredOption('--role <role>', 'the role of the key; repeat the option to create several keys', collectRole)
    .option('--scheme <scheme>', 'ed25519, or ecdsa-sha2-nistp256 for hardware without ed25519', parseScheme, 'ed25519')
    .addHelpText(
      'after',
      `
Roles:
${roleWords}

Examples:
  $ instar keys create --keys ./keys --role targets
  $ instar keys create --keys ./online --role snapshot --role timestamp --passphrase-file ./secret`
    )
    .run(async (io, options: Options) => {
      const directory = resolve(io.cwd, options.keys)
      if (options.dryRun === true) {
        const record = { dryRun: true, roles: options.role, scheme: options.scheme, keys: directory }
        io.result(record, () => `Would create ${options.role.length} key(s) in ${options.keys}.`)
        return
      }
      const { addKeys, createKeyPair } = await import('@instar/signer')
      const protection = await newProtectionOf(options, io)
      const made = options.role.map(role => ({ role, pair: createKeyPair(options.scheme) }))
      const files = await addKeys(directory, made, protection)
      made.forEach(({ role, pair }, i) => {
        const { keyId, scheme } = pair.key
        const record = { role, keyId, scheme, encrypted: protection !== 'unencrypted', file: files[i] }
        io.result(record, () => `Key ${keyId.slice(0, 8)} for ${role} is in ${files[i] ?? ''}.`)
      })
      if (protection === 'unencrypted') io.line(io.style('yellow', unencryptedWords))
      io.line([
        'To have it added to the network, export its public key:',
        `  instar keys export-public --keys ${options.keys}`
      ])
    })
  addJsonOption(addDryRunOption(addNewPassphraseOptions(command)))
}
