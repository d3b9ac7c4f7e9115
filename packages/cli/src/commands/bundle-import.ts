import { resolve } from 'node:path'
import type { Command } from 'commander'
import { importText, count } from '../offline/import-text.js'
import { withAnyPeer } from '../offline/with-any-peer.js'
import type { Io } from '../io.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { createOutput } from '../output/output.js'
import { toSizeWords } from '../output/size-words.js'

type Options = PeerOptions & WriteOptions

export function addBundleImport(bundle: Command, io: Io): void {
  const command = bundle
    .command('import')
    .argument('<file>', 'a file written by instar bundle export')
    .summary('import a file that bundle export wrote')
    .description(
      'Imports a file that instar bundle export wrote. The peer receives trust documents, the status of other peers, and upgrades with their code. The peer may be running or stopped. Imported data is verified as strictly as data from the network. If the file shows that enough other peers have committed a version, the peer upgrades directly to that version. You can interrupt the command and run it again.'
    )
    .addHelpText('after', '\nExample:\n  $ instar bundle import network.instar --data ./two')
    .action(async (file: string, options: Options) => {
      const output = createOutput(io, options)
      const { importOffline } = await import('@instar/node/mirror')
      const dryRun = options.dryRun === true
      const imported = await withAnyPeer(options, io, peer =>
        importOffline({
          peer,
          file: resolve(io.cwd, file),
          nowMs: io.now(),
          dryRun,
          onStep: step => output.line(`  ${step}`)
        })
      )
      const { index, descriptors, announcements, bytes, ...changes } = imported
      output.result({ file, network: index.network, from: index.from, to: index.to, ...changes }, () => [
        `${file}, made ${index.made}: versions ${index.from} to ${index.to}, ${count(descriptors, 'descriptor')}, ${count(announcements, 'announcement')}, ${count(index.bundles.length, 'bundle')}, ${toSizeWords(bytes)}.`,
        importText(changes, dryRun)
      ])
    })
  addPeerOptions(addDryRunOption(command))
}
