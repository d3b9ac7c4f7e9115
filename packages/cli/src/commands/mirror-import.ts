import type { Command } from '../command.js'
import { importText } from '../offline/import-text.js'
import { withAnyPeer } from '../offline/with-any-peer.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'

interface Options extends PeerOptions, WriteOptions {
  readonly bundles?: true
}

export function addMirrorImport(mirror: Command): void {
  const command = mirror
    .command('import')
    .argument('<source>', 'directory or http address of a mirror')
    .summary('import trust documents and code from a mirror')
    .description(
      'Reads a mirror that instar mirror export wrote, and imports its documents into a peer. The peer may be running or stopped. Imported data is verified as strictly as data from the network. An outdated mirror does no harm: the peer keeps its newer documents.'
    )
    .option('--bundles', 'also import the code, if the mirror has it')
    .examples('instar mirror import https://upgrades.example.org/ --data ./two')
    .run(async (io, source: string, options: Options) => {
      const { importMirror, openMirror } = await import('@instar/node/mirror')
      const dryRun = options.dryRun === true
      const changes = await withAnyPeer(options, io, peer =>
        importMirror({
          peer,
          mirror: openMirror(source, { cwd: io.cwd }),
          nowMs: io.now(),
          withBundles: options.bundles === true,
          dryRun,
          onStep: step => io.line(`  ${step}`)
        })
      )
      io.result({ source, ...changes }, () => importText(changes, dryRun))
    })
  addPeerOptions(addDryRunOption(command))
}
