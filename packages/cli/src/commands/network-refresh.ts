import { onlineKeysOf } from '../authoring/online-keys.js'
import { openKeystore } from '../authoring/open-keystore.js'
import { readTrust } from '../authoring/read-trust.js'
import { submitDocuments } from '../authoring/submit-documents.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { addDryRunOption, addPeerOptions, type WriteOptions } from '../options/common.js'
import { addKeystoreOptions, type KeystoreOptions } from '../options/keystore.js'

interface Options extends WriteOptions, KeystoreOptions {
  readonly keys: string
}

export function addNetworkRefresh(network: Command): void {
  const command = network
    .command('refresh')
    .summary('renew the timestamp of the trust documents')
    .description(
      'Signs and publishes a new timestamp, which confirms that the trust documents are current. The command also renews the snapshot (the list of those documents) when necessary. Run the command at least once a week, unless a peer holds online keys (instar peer start --online-keys). If the timestamp expires, the peers continue to run, but start no upgrade. Publishing a proposal with --keys renews the timestamp as well.'
    )
    .requiredOption('--keys <dir>', 'the keystore with the snapshot key and the timestamp key')
    .examples('instar network refresh --keys ./keys --data ./one')
    .run(async (io, options: Options) => {
      const { freshUntilMs, refreshTimestamp } = await import('@instar/signer')
      const keystore = await openKeystore(options, io)
      await withPeer(options, io, async client => {
        const { trusted } = await readTrust(client, io.now())
        const onlineKeys = await onlineKeysOf(keystore, trusted.state)
        const { documents } = await refreshTimestamp(trusted.state, onlineKeys, io.now())
        if (options.dryRun === true) {
          io.result({ dryRun: true }, () => `Would sign ${documents.length} documents.`)
          return
        }
        await submitDocuments(client, { documents }, io)
        const after = await readTrust(client, io.now())
        const freshUntil = new Date(freshUntilMs(after.trusted.state)).toISOString()
        io.result({ freshUntil }, () => `The trust documents are fresh until ${freshUntil}.`)
      })
    })
  addPeerOptions(addDryRunOption(addKeystoreOptions(command)))
}
