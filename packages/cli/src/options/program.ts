import { defined, type Program } from '@instar/core'
import type { ProgramSettings } from '../authoring/program-folder.js'
import type { Command } from '../command.js'
import { parseDuration } from './duration.js'
import { collect } from './numbers.js'

export interface ProgramOptions extends Pick<ProgramSettings, 'ready' | 'config'> {
  readonly startTimeout?: number
  readonly stopTimeout?: number
}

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
    .option(
      '--start-timeout <duration>',
      "for a program's folder: how long it may take to become ready (default: as before, or 60s)",
      parseDuration
    )
    .option(
      '--stop-timeout <duration>',
      "for a program's folder: how long it may take to save its data and end, before it is killed (default: as before, or 10s)",
      parseDuration
    )
}

/** Returns the settings that the command line gives. @param run the words after `--` */
export function programSettingsOf(
  { ready, config, startTimeout, stopTimeout }: ProgramOptions,
  run: readonly string[]
): ProgramSettings {
  return defined({
    ready,
    config,
    readyMs: startTimeout,
    stopMs: stopTimeout,
    run: run.length === 0 ? undefined : [...run]
  })
}

/** Splits a command at spaces. A word in single or double quotes stays whole. */
function parseReady(text: string): Program['ready'] {
  if (text === 'port' || /^\/\S*$/.test(text)) return text
  return (text.match(/(?:"[^"]*"|'[^']*'|\S)+/g) ?? []).map(word => word.replace(/"([^"]*)"|'([^']*)'/g, '$1$2'))
}
