// The route of `instar exec`. The request body and the response body are both JSON lines, and are streamed at the same time. The first line
// of the request names the command to run.

import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { PassThrough, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { InstarError, maybeParseJson } from '@instar/formats'
import { stripCrunErrorFormatting } from '@instar/sandbox'
import * as z from 'zod'
import type { PeerControl } from './peer-control.js'

const terminalSizeSchema = z.object({ columns: z.int().min(0).max(9999), rows: z.int().min(0).max(9999) })
const requestSchema = z.object({
  process: z.string().optional(),
  command: z.array(z.string()).min(1),
  terminal: terminalSizeSchema.optional()
})
const inputSchema = z.object({ stdin: z.string().optional(), terminal: terminalSizeSchema.optional() })

/** One JSON line of the response to `instar exec`. The output is in base64, and the last line has the exit code. */
export interface ExecOutput {
  readonly stdout?: string
  readonly stderr?: string
  readonly code?: number
  readonly message?: string
}

/** Starts the command that an `instar exec` request names, and returns the response body as a stream. Both directions have backpressure. */
export async function streamExec(control: PeerControl, body: Readable, signal: AbortSignal): Promise<Readable> {
  const lines = createInterface({ input: body })
    .on('error', () => undefined)
    [Symbol.asyncIterator]()
  const request = requestSchema.safeParse(maybeParseJson(String((await lines.next()).value))).data
  if (request === undefined)
    throw new InstarError('BadInput', 'The first line must be JSON such as {"command":["ls"]}.')
  const { streams, resize, exited } = await control.exec(request, signal)
  async function* input(): AsyncGenerator<Buffer> {
    for await (const line of lines) {
      const { stdin, terminal } = inputSchema.parse(JSON.parse(line))
      if (terminal !== undefined) resize(terminal)
      if (stdin !== undefined) yield Buffer.from(stdin, 'base64')
    }
  }
  // Ignore write errors, because the command may exit without reading its input.
  if (streams.stdin) pipeline(input, streams.stdin).catch(() => undefined)
  const response = new PassThrough()
  // The first line says that the command has started.
  response.write('{}\n')
  // Send a heartbeat every second. If the command does not read its input, the peer stops reading from the connection. Then only a write
  // can detect that the client has disconnected.
  const heartbeat = setInterval(() => response.writableLength > 0 || response.write('{}\n'), 1000)
  void exited.then(async () => {
    clearInterval(heartbeat)
    // The command has exited, but a background process that it started can keep the output open forever. So close the output after two
    // seconds. A second does not count if the client still has unread output at its end.
    for (let seconds = 0; seconds < 2 && !signal.aborted; seconds += Number(response.writableLength === 0))
      await delay(1000, undefined, { ref: false })
    for (const each of [streams.stdout, streams.stderr]) each?.destroy()
  })
  const clean = (chunk: Buffer): Buffer => (request.terminal ? stripCrunErrorFormatting(chunk) : chunk)
  const outputs = (['stdout', 'stderr'] as const).map(async name => {
    for await (const chunk of (streams[name] ?? []) as AsyncIterable<Buffer>)
      if (!response.write(`${JSON.stringify({ [name]: clean(chunk).toString('base64') })}\n`))
        await once(response, 'drain', { signal })
  })
  void Promise.allSettled(outputs).then(async () => response.end(`${JSON.stringify(await exited)}\n`))
  return response
}
