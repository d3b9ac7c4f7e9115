import type { Io, ProcessIo } from './io.js'
import { toTerminalText } from './output/lines.js'
import { createOutput } from './output/output.js'

/** Creates the terminal interface for commands. It removes control characters from all output and prompts. */
export function createIo(process: ProcessIo): Io {
  const { openPage } = process
  const out: Io['out'] = lines => process.out(`${toTerminalText(lines)}\n`)
  return {
    ...process,
    ...createOutput({ ...process, out }, {}),
    out,
    err: lines => process.err(`${toTerminalText(lines)}\n`),
    ask: question => process.ask(toTerminalText(question)),
    askSecret: question => process.askSecret(toTerminalText(question)),
    openPage:
      openPage &&
      (async () => {
        const page = await openPage()
        return { ...page, draw: lines => page.draw(toTerminalText(lines)) }
      })
  }
}
