import { commandList } from './command-list.js'
import { Command } from './command.js'
import { exitCodes } from './exit-code.js'
import type { Io } from './io.js'
import type { Lines } from './output/lines.js'
import { release } from './release.js'

/**
 * Creates the command-line parser.
 *
 * @param argv if given, only the invoked commands are loaded, which speeds up the start
 */
export async function createProgram(io: Io, argv?: readonly string[]): Promise<Command> {
  const program = new Command(io, 'instar')
    .description('Upgrades a distributed service while it runs, without a central server.')
    .version(release, '-V, --version', 'print the version of Instar')
    .helpCommand(false)
    .showSuggestionAfterError()
    .showHelpAfterError('(to list all commands: instar --help)')
    .exitOverride()
    .configureOutput({
      writeOut: text => io.out(linesOf(text)),
      writeErr: text => io.err(linesOf(text)),
      // Print each error on one line. Errors quote arguments of the user, and these can contain line breaks.
      outputError: text => io.err(text.trimEnd()),
      getOutHasColors: () => false,
      getErrHasColors: () => false
    })
    .configureHelp({ helpWidth: 100 })
    .addHelpText(
      'after',
      `
To try Instar, create a network and start two peers:
  $ instar network create --class IntSet=./int-set.ts --data ./one --keys ./keys --no-passphrase
  $ instar peer start --data ./one
  $ instar ticket --data ./one --keys ./keys | instar join - --data ./two

Exit codes:
${Object.values(exitCodes)
  .map(([code, meaning]) => `  ${code}  ${meaning}`)
  .join('\n')}`
    )

  for (const [name, entry] of Object.entries(commandList)) {
    const isNeeded = argv?.includes(name) ?? true
    if (isNeeded && 'command' in entry) {
      const add = await entry.command()
      add(program)
      program.commands.at(-1)?.summary(entry.summary)
      continue
    }
    const parent = program.command(name).description(entry.summary).helpCommand(false)
    if (isNeeded && 'subcommands' in entry) for (const load of entry.subcommands) (await load())(parent)
  }
  // List subcommands by name only. They are loaded lazily, so their arguments are not known yet.
  program.configureHelp({ helpWidth: 100, subcommandTerm: command => command.name() })
  return program
}

/** Splits a help text into lines, without the line break that Commander adds at the end. */
function linesOf(text: string): Lines {
  return text.replace(/\n$/, '').split('\n')
}
