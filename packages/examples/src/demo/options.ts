import { parseArgs } from 'node:util'

export type DemoOptions = Readonly<Record<'help' | 'keep' | 'plain' | 'json', boolean>>

export const helpText = `Usage: npm run demo -- [options]

Starts five peers on this machine and upgrades their service while clients of
the old and the new version call it. Kills one peer during its upgrade, adds
another one, and checks all state at the end.

  --keep   leave the network running afterwards, until Ctrl-C
  --plain  print line by line (default if the output is not a terminal)
  --json   print the summary as JSON; all other output goes to standard error
  --help   this text

Exit codes: 0 no error, 1 a call failed or an element differs, 2 the command
line is wrong, 130 stopped by Ctrl-C.
`

/** Parses the options of `npm run demo`. @throws Error if an option is unknown */
export function parseDemoOptions(args: readonly string[]): DemoOptions {
  const flag = { type: 'boolean', default: false } as const
  const { values } = parseArgs({ args: [...args], options: { help: flag, keep: flag, plain: flag, json: flag } })
  return values
}
