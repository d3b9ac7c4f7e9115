import { resolve } from 'node:path'
import { InstarError } from '@instar/core'
import type { MetadataRole } from '@instar/signer'
import type { Command } from '../command.js'
import { addJsonOption, type JsonOptions } from '../options/common.js'
import { parseRole } from '../options/key-role.js'

interface Options extends JsonOptions {
  readonly keys: string
  readonly role?: MetadataRole
}

export function addKeysExportPublic(keys: Command): void {
  const command = keys
    .command('export-public')
    .argument('[key]', 'the first digits of a key id (default: all keys)')
    .summary('print public keys')
    .description(
      'Prints public keys as JSON, one per line. Send the output to the signers of the network, so that they can add your key with instar network rotate. The output is not secret. The signers should confirm the key id with you over another channel, to be sure that the key is yours.'
    )
    .requiredOption('--keys <dir>', 'the keystore')
    .option('--role <role>', 'only keys for this role', parseRole)
    .examples(
      'instar keys export-public --keys ./keys --role targets > alice.json',
      'instar keys export-public 3fa9c1 --keys ./keys'
    )
    .run(async (io, digits: string | undefined, options: Options) => {
      const { encodeExportedKey, loadKeystore } = await import('@instar/signer')
      const { keys: all, directory } = await loadKeystore(resolve(io.cwd, options.keys))
      const chosen = all
        .filter(({ role }) => options.role === undefined || role === options.role)
        .filter(({ key }) => digits === undefined || key.keyId.startsWith(digits.toLowerCase()))
      if (chosen.length === 0)
        throw new InstarError('KeyNotFound', `${directory} has no such key: list its keys with instar keys list.`)
      io.out(chosen.map(encodeExportedKey))
    })
  addJsonOption(command)
}
