import { resolve } from 'node:path'
import { bundlesFolderOf } from '@instar/node/control'
import type { Command } from '../command.js'
import { count } from '../offline/import-text.js'
import { withAnyPeer } from '../offline/with-any-peer.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'

interface Options extends PeerOptions, WriteOptions {
  readonly bundles?: true
}

export function addMirrorExport(mirror: Command): void {
  const command = mirror
    .command('export')
    .argument('<dir>', 'folder of the mirror; created or updated')
    .summary('export the trust documents of a peer as a TUF repository')
    .description(
      'Writes the trust documents of a peer as a static TUF repository that any web server can serve. Peers that cannot reach other peers can read this mirror with instar mirror import. The TUF client tuf-js 6.0.2 can read the mirror too, even after keys were rotated; other clients are not tested. The trust documents are in metadata/, the descriptors and halt orders in targets/, and the code in bundles/. The exporting peer may be running or stopped. Run the command regularly, because readers reject the mirror when its timestamp has expired.'
    )
    .option('--bundles', 'also write the code of all versions')
    .examples('instar mirror export /srv/www/upgrades --bundles --data ./one')
    .run(async (io, directory: string, options: Options) => {
      const { exportMirror } = await import('@instar/node/mirror')
      const exported = await withAnyPeer(options, io, async peer =>
        exportMirror({
          network: peer.network,
          trusted: await peer.trustDocuments(),
          directory: resolve(io.cwd, directory),
          nowMs: io.now(),
          bundles: options.bundles === true ? bundlesFolderOf(dataDirectoryOf(options, io)) : undefined,
          dryRun: options.dryRun === true
        })
      )
      const until = new Date(exported.freshUntilMs).toISOString()
      io.result({ directory, ...exported }, () => [
        `${options.dryRun === true ? 'Would write' : 'Wrote'} ${count(exported.written, 'file')} to ${directory}; ${exported.kept} stay as they are. ${count(exported.bundles.length, 'bundle')}.`,
        `The mirror is valid until ${until}: export it again before then.`,
        ...exported.missingBundles.map(
          id => `The mirror lacks the bundle ${id.slice(0, 16)}, because this peer does not have it.`
        )
      ])
    })
  addPeerOptions(addDryRunOption(command))
}
