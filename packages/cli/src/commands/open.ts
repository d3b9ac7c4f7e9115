import { serveDashboard } from '@instar/dashboard'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'
import { parseCount } from '../options/values.js'

export function addOpenCommand(program: CliCommand): void {
  program
    .command('open')
    .description(
      'Serves a page that shows the roll-out, the peers and their problems, and prints its address. The page also lets you approve, hold, resume and roll back a version at this peer. Only this machine can reach the page, and the address contains a secret. The command runs until Ctrl-C, also while the peer restarts.'
    )
    .option('--port <number>', 'the port on 127.0.0.1 (default: a free one)', parseCount)
    .examples('instar open --data ./one', 'ssh -t -L 7070:127.0.0.1:7070 my-server instar open --port 7070')
    .run(async (io, options: PeerCommandOptions & { readonly port?: number }) => {
      // Contact the peer first, so that a wrong data directory causes an error instead of a page that never loads.
      await withControlClient(options, io, client => client.status())
      const { url, close } = await serveDashboard({
        dataDirectory: resolveDataDirectory(options, io),
        port: options.port
      })
      const interrupted = Promise.withResolvers<undefined>()
      const stopListening = io.onInterrupt(() => interrupted.resolve(undefined))
      io.result({ url }, () => [
        'Open this address in a browser. Keep it secret, because the page can control this peer.',
        '',
        `  ${io.style('cyan', url)}`,
        '',
        'Ctrl-C closes the page. The peer keeps running.'
      ])
      await interrupted.promise
      stopListening()
      await close()
    })
}
