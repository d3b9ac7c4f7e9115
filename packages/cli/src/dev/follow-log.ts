import { closeSync, openSync, readSync, watch } from 'node:fs'
import { join } from 'node:path'
import { StringDecoder } from 'node:string_decoder'
import { maybeParseJson } from '@instar/formats'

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
/**
 * Log messages that `instar dev` hides: the banner that Node's debugger prints at each upgrade, and the peer's warning about a rollback
 * that `instar dev` itself requested.
 */
const ignoredMessagePattern =
  /^(Debugger (listening|ending) on|For help, see: https:..nodejs)|an operator requested a rollback$/
/** Matches the JSON that the host appends to its warnings about calls. The JSON only repeats the message, so it is removed. */
const jsonSuffixPattern = / \{"class":.*"err":.*$/

/** Tails a peer's log, also across restarts, and reports the service's output, warnings and errors. The returned function stops it. */
export function followPeerLog(dataDirectory: string, onOutput: (output: PeerOutput) => void): () => void {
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
    // Reopen the log after a rotation: the peer renames a full log to `log.1`, and begins a new file.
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
  if ((stream === undefined && level < levels.warning) || ignoredMessagePattern.test(msg)) return []
  const kind = stream ?? (level < levels.error ? 'warning' : 'error')
  return [{ kind, text: cause === undefined ? msg.replace(jsonSuffixPattern, '') : `${msg}: ${cause}`, stack }]
}
