import { resolve } from 'node:path'
import type { KeyProtection } from '@instar/signer'
import type { Command } from '../command.js'
import { addJsonOption, type JsonOptions } from '../options/common.js'

export function addKeysList(keys: Command): void {
  const command = keys
    .command('list')
    .summary('list the keys of a keystore')
    .description(
      'Lists the keys of a keystore, and how each private key is protected. No passphrase is needed, and private keys are never printed. To see which keys the network accepts, use instar network show.'
    )
    .requiredOption('--keys <dir>', 'the keystore')
    .examples('instar keys list --keys ./keys')
    .run(async (io, options: JsonOptions & { keys: string }) => {
      const { loadKeystore } = await import('@instar/signer')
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
            rows.map(row => [row.role, row.keyId, row.scheme, protectionWords[row.protection], row.file])
          )
        )
    })
  addJsonOption(command)
}

const protectionWords: Readonly<Record<KeyProtection, string>> = {
  passphrase: 'a passphrase',
  none: "the file's mode only",
  command: 'the command that signs',
  elsewhere: 'public key only'
}
