import { resolve } from 'node:path'
import { bundlesFolderOf } from '@instar/node/control'
import type { Command } from '../command.js'
import { count } from '../offline/import-text.js'
import { withAnyPeer } from '../offline/with-any-peer.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { parseVersion } from '../options/numbers.js'
import { toSizeWords } from '../output/size-words.js'

interface Options extends PeerOptions, WriteOptions {
  readonly from?: number
  readonly to?: number
  readonly bundles: boolean
}

export function addBundleExport(bundle: Command): void {
  const command = bundle
    .command('export')
    .argument('<file>', 'the file to write; an existing file is replaced once the new one is complete')
    .summary('export trust documents and code to one file')
    .description(
      'Writes one file with the upgrades that a peer knows: their trust documents, descriptors and code. The file also contains the status of other peers. Use the file to bring upgrades to peers without a network connection (see instar bundle import). The exporting peer may be running or stopped. If it is stopped, its own status is missing from the file.'
    )
    .option('--from <version>', 'first version to export (default: 1)', parseVersion)
    .option('--to <version>', 'last version to export (default: the newest that the peer knows)', parseVersion)
    .option('--no-bundles', 'leave out the code')
    .examples('instar bundle export network.instar --from 7 --data ./one')
    .run(async (io, file: string, options: Options) => {
      const { exportOffline } = await import('@instar/node/mirror')
      const exported = await withAnyPeer(options, io, async peer =>
        exportOffline({
          network: peer.network,
          trusted: await peer.trustDocuments(),
          announcements: await peer.announcements(),
          file: resolve(io.cwd, file),
          from: options.from,
          to: options.to,
          bundles: options.bundles ? bundlesFolderOf(dataDirectoryOf(options, io)) : undefined,
          now: io.now,
          dryRun: options.dryRun === true,
          onStep: step => io.line(`  ${step}`)
        })
      )
      io.result({ file, ...exported }, () => [
        `${options.dryRun === true ? 'Would write' : 'Wrote'} ${file}: versions ${exported.from} to ${exported.to}, ${count(exported.documents, 'trust document')}, ${count(exported.announcements, 'announcement')}, ${count(exported.bundles.length, 'bundle')}${exported.bytes === 0 ? '' : `, ${toSizeWords(exported.bytes)}`}.`,
        ...exported.missingBundles.map(
          id => `The file lacks the bundle ${id.slice(0, 16)}, because this peer does not have it.`
        )
      ])
    })
  addPeerOptions(addDryRunOption(command))
}
