import { setTimeout as delay } from 'node:timers/promises'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { CheckFailedError } from '../exit-code.js'
import type { PeerCommandOptions } from '../options/global.js'

export function addRestartCommand(program: CliCommand): void {
  program
    .command('restart')
    .argument('[process]', 'the process to restart (default: all)')
    .description(
      "Stops the service or one of its processes, starts it again, and waits until it is ready. Callers wait as they do during an upgrade. In a group, the peer first waits until the group's limit allows it to go down."
    )
    .timeout('10m')
    .examples('instar restart', 'instar restart worker')
    .run((io, process: string | undefined, options: PeerCommandOptions) =>
      withControlClient(options, io, async client => {
        let shown = ''
        for (let report = await client.restart(process); report.pending !== undefined; report = await client.config()) {
          if (report.hasFailed)
            throw new CheckFailedError(`The restart has failed, and the peer keeps trying. ${report.pending}`)
          if (report.pending !== shown) io.line((shown = report.pending))
          await delay(100)
        }
        io.result({ restarted: true, process }, () => `Restarted ${process ?? 'the service'}.`)
      })
    )
}
