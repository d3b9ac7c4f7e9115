import { resolve } from 'node:path'
import { Option } from 'commander'
import type { CliCommand } from '../command.js'
import type { DevOptions } from '../dev/dev-network.js'
import { DevSession } from '../dev/dev-session.js'
import { collectOptionValues, createIntegerRangeParser } from '../options/values.js'
import { withOldClassModule } from '../project/old-sources.js'

export function addDevCommand(program: CliCommand): void {
  program
    .command('dev')
    .argument('<modules...>', 'one module for each class; further modules for these classes form an upgrade')
    .description(
      'Starts a temporary network of real peers on this machine, and prints their output and errors. When you save a file, the command releases it as a patch, and the state stays. With an upgrade, the peers serve both versions, and keyboard shortcuts let you upgrade, roll back or kill a peer. Ctrl-C stops the peers and deletes their data.'
    )
    .option(
      '--peers <count>',
      'how many peers run the first class; each other class gets one',
      createIntegerRangeParser(1, 9),
      1
    )
    .option(
      '--port <number>',
      "the peers serve HTTP on free ports, starting at this number; a program's direct endpoints start 200 higher",
      parsePort,
      7700
    )
    .addOption(
      new Option('--inspect [port]', 'let a debugger attach to each peer, on free ports, starting at this number')
        .preset('9229')
        .argParser(parsePort)
    )
    .option('--config <file>', 'a .env file with the values that the classes read from ctx.config')
    .option(
      '--set <name=value>',
      'a setting for all peers, as in instar peer start; may be repeated',
      collectOptionValues
    )
    .withoutGlobals('--data', '--timeout')
    .examples(
      'instar dev counter.ts',
      'instar dev counter.ts --inspect',
      'instar dev src/upgrade-from-v1.ts --peers 2',
      'instar dev store.ts gateway.ts --peers 3',
      'instar dev store.ts gateway.ts causal-store.ts --peers 3'
    )
    .run(async (io, modules: readonly string[], options: DevOptions) =>
      new DevSession(await withOldClassModule(modules.map(each => resolve(io.cwd, each))), options, io).run()
    )
}

const parsePort = createIntegerRangeParser(1024, 65_000)
