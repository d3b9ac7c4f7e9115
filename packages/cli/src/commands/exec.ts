import { createInterface } from 'node:readline'
import { PassThrough, type Writable } from 'node:stream'
import { InstarError, invariant } from '@instar/formats'
import type { ExecOutput } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'

export function addExecCommand(program: CliCommand): void {
  program
    .command('exec')
    .usage('[options] [process] -- <command...>')
    .argument('<words...>', 'the process (default: the main one), then -- and the command')
    .description(
      "Runs a command with the files, user, volumes, variables and network of a process, and exits with that command's code. The command gets your standard input, and a terminal if you use one. If the program is down, the peer starts only the processes that the chosen process depends on. An upgrade waits for the command, at most until the upgrade's deadline. A repair, a revert, a rollback or a restart terminates the command."
    )
    .withoutGlobals('--timeout')
    .examples('instar exec -- sh', 'instar exec db -- psql -U postgres < dump.sql')
    .run(async (io, words: string[], options: PeerCommandOptions) => {
      // Use the raw arguments, because Commander drops the first `--`.
      const { rawArgs } = program as unknown as { rawArgs: string[] }
      const command = rawArgs.includes('--') ? rawArgs.slice(rawArgs.indexOf('--') + 1) : words.slice(1)
      if (command.length === 0 || words.length > command.length + 1)
        throw new InstarError(
          'BadInput',
          'Write at most one process, then -- and the command: instar exec db -- ls -l.'
        )
      const request = { command, process: words.length > command.length ? words[0] : undefined }
      const { code, message } = await withControlClient(
        options,
        io,
        client => streamExec(client, request, io),
        'endless'
      )
      if (code === undefined)
        throw new InstarError('Stopped', 'The peer has stopped, which has terminated the command.')
      if (message !== undefined) io.err(`instar: ${message}`)
      io.exit(code)
    })
}

/**
 * Runs the command at the peer, and streams its input and output. Returns the last message of the response, which has the exit code, once
 * all output is written.
 */
async function streamExec(client: ControlClient, request: object, { streams }: Io): Promise<ExecOutput> {
  invariant(streams !== undefined, 'instar exec has a process of its own')
  const { stdin, stdout, stderr } = streams
  // The peer opens a terminal with Linux's `script`. The tool of macOS has other options, and refuses a socket as its input.
  const hasTerminal = process.platform === 'linux' && stdin.isTTY && stdout.isTTY
  const size = () => (hasTerminal ? { terminal: { columns: stdout.columns, rows: stdout.rows } } : {})
  const lines = new PassThrough().on('drain', () => stdin.resume())
  const send = (line: object): boolean => lines.writableEnded || lines.write(`${JSON.stringify(line)}\n`)
  send({ ...request, ...size() })
  const response = await client.exec(lines).catch((thrown: unknown) => {
    lines.end()
    throw thrown
  })
  // Enable the terminal's raw mode only after the peer has responded. The request may have to wait for an upgrade's switch, and in raw mode
  // Ctrl-C could not interrupt that wait.
  if (hasTerminal) stdin.setRawMode(true)
  stdout.on('resize', () => send(size()))
  stdin
    .on('data', (chunk: Buffer) => send({ stdin: chunk.toString('base64') }) || stdin.pause())
    .on('end', () => lines.end())
  let last: ExecOutput = {}
  try {
    for await (const line of createInterface({ input: response })) {
      last = JSON.parse(line) as ExecOutput
      await Promise.all([writeBase64(stdout, last.stdout), writeBase64(stderr, last.stderr)])
    }
  } catch {
    // The connection has ended before an exit code arrived. The calling function reports that the exit code is missing.
  }
  if (hasTerminal) stdin.setRawMode(false)
  stdin.destroy()
  return last
}

async function writeBase64(stream: Writable, base64: string | undefined): Promise<void> {
  if (base64 !== undefined) await new Promise(resolve => stream.write(base64, 'base64', resolve))
}
