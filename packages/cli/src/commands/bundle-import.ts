import { resolve } from 'node:path'
import type { Command } from '../command.js'
import { importText, count } from '../offline/import-text.js'
import { withAnyPeer } from '../offline/with-any-peer.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { toSizeWords } from '../output/size-words.js'

type Options = PeerOptions & WriteOptions

export function addBundleImport(bundle: Command): void {
  const command = bundle
    .command('import')
    .argument('<file>', 'a file written by instar bundle export')
    .summary('import a file that bundle export wrote')
    .description(
      'Imports a file that instar bundle export wrote. The peer receives trust documents, the status of other peers, and upgrades with their code. The peer may be running or stopped. Imported data is verified as strictly as data from the network. If the file shows that enough other peers have committed a version, the peer upgrades directly to that version. You can interrupt the command and run it again.'
    )
    .examples('instar bundle import network.instar --data ./two')
    .run(async (io, file: string, options: Options) => {
      const { importOffline } = await import('@instar/node/mirror')
      const dryRun = options.dryRun === true
      const imported = await withAnyPeer(options, io, peer =>
        importOffline({
          peer,
          file: resolve(io.cwd, file),
          nowMs: io.now(),
          dryRun,
          onStep: step => io.line(`  ${step}`)
        })
      )
      const { index, descriptors, announcements, bytes, ...changes } = imported
      io.result({ file, network: index.network, from: index.from, to: index.to, ...changes }, () => [
        `${file}, made ${index.made}: versions ${index.from} to ${index.to}, ${count(descriptors, 'descriptor')}, ${count(announcements, 'announcement')}, ${count(index.bundles.length, 'bundle')}, ${toSizeWords(bytes)}.`,
        importText(changes, dryRun)
      ])
    })
  addPeerOptions(addDryRunOption(command))
}
