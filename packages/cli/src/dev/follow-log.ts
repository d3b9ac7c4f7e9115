import { closeSync, openSync, readSync, watch } from 'node:fs'
import { join } from 'node:path'
import { StringDecoder } from 'node:string_decoder'
import { maybeParseJson } from '@instar/core'

/** A line that the service has printed, or a warning or an error of its peer. */
export interface PeerOutput {
  readonly kind: 'stdout' | 'stderr' | 'warning' | 'error'
  readonly text: string
  readonly stack: readonly string[]
}

interface LogLine {
  readonly level?: number
  readonly msg?: string
  readonly stream?: 'stdout' | 'stderr'
  readonly cause?: string
  readonly stack?: readonly string[]
}

const levels = { warning: 40, error: 50 }
/** Node announces its debugger at each switch, and the peer warns of the rollbacks that `instar dev` asks for. */
const noise = /^(Debugger (listening|ending) on|For help, see: https:..nodejs)|an operator requested a rollback$/
/** The host repeats its warnings about calls as JSON. */
const repetition = / \{"class":.*"err":.*$/

/** Reports the entries of a peer's log that concern an author, also across restarts, until the returned function is called. */
export function followLog(dataDirectory: string, onOutput: (output: PeerOutput) => void): () => void {
  const path = join(dataDirectory, 'log')
  const buffer = Buffer.alloc(64 * 1024)
  const decoder = new StringDecoder()
  let file = openSync(path, 'a+')
  let rest = ''
  const drain = (): void => {
    for (let count = readSync(file, buffer); count > 0; count = readSync(file, buffer)) {
      const lines = (rest + decoder.write(buffer.subarray(0, count))).split('\n')
      rest = lines.pop() ?? ''
      for (const output of lines.flatMap(toOutput)) onOutput(output)
    }
  }
  const watcher = watch(dataDirectory, (event, name) => {
    drain()
    // The peer renames a full log, and begins a new one.
    if (event !== 'rename' || name !== 'log.1') return
    closeSync(file)
    file = openSync(path, 'a+')
  })
  return () => {
    watcher.close()
    closeSync(file)
  }
}

function toOutput(line: string): PeerOutput[] {
  const { level = 0, msg = '', stream, cause, stack = [] } = (maybeParseJson(line) ?? {}) as LogLine
  if ((stream === undefined && level < levels.warning) || noise.test(msg)) return []
  const kind = stream ?? (level < levels.error ? 'warning' : 'error')
  return [{ kind, text: cause === undefined ? msg.replace(repetition, '') : `${msg}: ${cause}`, stack }]
}
