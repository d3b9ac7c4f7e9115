import type { Command } from 'commander'
import { exitCodes } from './exit-code.js'

/** Generates docs/reference/cli.md from the help texts of all commands. */
export function generateCliReference(program: Command): string {
  const sections = listCommandTree(program)
    .filter(({ commands, parent }) => commands.length === 0 || parent === null)
    .map(command => formatCommandSection(command))
  return [
    '# The instar command',
    '',
    'This page is generated from the help texts of the program (`npm run reference`).',
    '',
    'With `--json`, commands print one JSON object per line, for scripts. Errors have the form `{"error":{"code","message","detail"}}`.',
    'The option `--data` selects the peer by its data directory. The default directory is the value of the environment variable `INSTAR_DATA` if it is set, and otherwise `.instar` in the current folder.',
    'A command refuses an option that it would ignore. With `--dry-run`, a command asks for no confirmation and changes nothing.',
    'When a command prints text from other peers or from authors, it replaces each control character with a space. `--json` prints these texts unchanged.',
    'Colours appear only on terminals, and `NO_COLOR` turns them off. Durations have the form `500ms`, `10s`, `5m`, `2h` or `7d`.',
    '',
    '## Exit codes',
    '',
    '| code | meaning |',
    '|---|---|',
    ...Object.values(exitCodes).map(([code, meaning]) => `| ${code} | ${meaning} |`),
    '',
    ...sections
  ].join('\n')
}

/** Returns a command and all its subcommands, recursively. */
export function listCommandTree(command: Command): readonly Command[] {
  return [command, ...command.commands.flatMap(listCommandTree)]
}

/** Returns the full name of a command, for example `instar upgrade build`. */
export function formatFullCommandName(command: Command): string {
  return command.parent === null ? command.name() : `${formatFullCommandName(command.parent)} ${command.name()}`
}

/** Returns the text of `--help --all`, or of `--help` alone. */
export function renderHelpText(command: Command, all = true): string {
  let text = ''
  command.setOptionValue('all', all)
  command.configureOutput({
    writeOut: part => (text += part),
    getOutHasColors: () => false,
    getOutHelpWidth: () => 100
  })
  command.outputHelp()
  return text
}

function formatCommandSection(command: Command): string {
  return [`## ${formatFullCommandName(command)}`, '', '```', renderHelpText(command).trimEnd(), '```', ''].join('\n')
}
