import { defined, type Program } from '@instar/core'
import type { ProgramSettings } from '../authoring/program-folder.js'
import type { Command } from '../command.js'
import { collect } from './numbers.js'

export type ProgramOptions = Omit<ProgramSettings, 'run'>

/** Adds the options for a program that is given as a folder. @param readyDefault the default of `--ready`, in words */
export function addProgramOptions(command: Command, readyDefault: string): Command {
  return command
    .option(
      '--ready <check>',
      `for a program's folder: its health check; an HTTP path such as /healthz, "port" for an open port, or a command in quotes (default: ${readyDefault})`,
      parseReady
    )
    .option(
      '--config <name>',
      "for a program's folder: a value that each operator must set with instar config set; may be repeated",
      collect
    )
}

/** Returns the settings that the command line gives. @param run the words after `--` */
export function programSettingsOf({ ready, config }: ProgramOptions, run: readonly string[]): ProgramSettings {
  return defined({ ready, config, run: run.length === 0 ? undefined : [...run] })
}

/** Splits a command at spaces. A word in single or double quotes stays whole. */
function parseReady(text: string): Program['ready'] {
  if (text === 'port' || /^\/\S*$/.test(text)) return text
  return (text.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []).map(word => word.replace(/"([^"]*)"|'([^']*)'/g, '$1$2'))
}
