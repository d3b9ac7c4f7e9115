import { fstatSync } from 'node:fs'
import { emitKeypressEvents } from 'node:readline'
import { createInterface } from 'node:readline/promises'
import { Writable } from 'node:stream'
import { isatty } from 'node:tty'
import { errorCodeOf, InstarError, omitUndefined } from '@instar/formats'
import { passphraseEnvVariable, type ProcessIo, type RedrawableArea } from './io.js'

/** Longest line that a command reads from standard input. Tickets are much shorter. */
const lineCharactersMax = 64 * 1024

/** The exit code that shells report for a process that wrote to a closed pipe (SIGPIPE). */
const brokenPipeExitCode = 141

/** Creates the interface to the real process, and removes the passphrase of the keys from the environment of this process. */
export function createProcessIo(): ProcessIo {
  const isTerminal = process.stdout.isTTY
  const env = { ...process.env }
  // Child processes and threads inherit the environment, and some of them run the code of upgrades. That code must not see the passphrase.
  Reflect.deleteProperty(process.env, passphraseEnvVariable)
  // Remove the launcher's options too, because they can contain an invitation, which child processes must not see.
  Reflect.deleteProperty(process.env, 'INSTAR_OPTIONS')
  // Exit quietly, like other Unix commands, when the reader of the output (such as `head`) has closed the pipe.
  process.stdout.on('error', error => {
    if (errorCodeOf(error) !== 'EPIPE') throw error
    process.exit(brokenPipeExitCode)
  })
  const isJournal = isJournalStream(env['JOURNAL_STREAM'])
  return {
    isJournal,
    out: text => void process.stdout.write(text),
    err: text => void process.stderr.write(isJournal ? text.replaceAll(/^(?=.)/gm, journalWarningPrefix) : text),
    env,
    cwd: process.cwd(),
    ...omitUndefined({ openPage: isTerminal ? openPage : undefined }),
    // `hasColors` takes NO_COLOR, FORCE_COLOR and TERM into account.
    hasColours: isTerminal && process.stdout.hasColors(),
    now: () => Date.now(),
    ask: askAtTerminal,
    canAsk: isatty(0),
    askSecret: askSecretAtTerminal,
    readLine,
    input: () => process.stdin,
    streams: process,
    onInterrupt,
    onKey,
    becomeScript: (words, variables) => process.execve?.('/bin/sh', ['sh', ...words], variables),
    exit: code => process.exit(code)
  }
}

/** systemd's journal gives a line with this prefix the priority `warning`. */
const journalWarningPrefix = '<4>'

/**
 * Whether standard error goes to systemd's journal. JOURNAL_STREAM holds the device and inode numbers of the journal's socket, and standard
 * error must have the same numbers. The variable alone proves nothing, because a process with redirected output inherits it too.
 */
function isJournalStream(named: string | undefined): boolean {
  if (named === undefined) return false
  const { dev, ino } = fstatSync(2, { bigint: true })
  return named === `${dev}:${ino}`
}

function onKey(listener: (key: string) => void): () => void {
  const { stdin } = process
  // Ignore the error that standard input emits when the terminal is closed, because SIGHUP reports the same event.
  stdin.on('error', () => undefined)
  if (stdin.isTTY) stdin.setRawMode(true)
  const onKeypress = (key: string | undefined): void => {
    // In raw mode, the terminal does not turn Ctrl-C into a signal.
    if (key === '\u0003') process.kill(process.pid, 'SIGINT')
    else if (key !== undefined) listener(key)
  }
  emitKeypressEvents(stdin)
  stdin.on('keypress', onKeypress)
  return () => {
    if (stdin.isTTY) stdin.setRawMode(false)
    stdin.off('keypress', onKeypress).destroy()
  }
}

const parentPollIntervalMs = 500

function onInterrupt(listener: () => void): () => void {
  // The launcher script forwards each signal to this process as SIGUSR2. So a signal to the whole process group arrives twice: once
  // directly and once forwarded. Count both kinds, in order to call the listener only once for such a pair.
  const counts = { direct: 0, passed: 0 }
  const interrupt = (): void => {
    if (++counts.direct > counts.passed) listener()
  }
  const passed = (): void => {
    if (++counts.passed > counts.direct) listener()
  }
  const launcher = process.env['INSTAR_LAUNCHER']
  process.on('SIGINT', interrupt)
  process.on('SIGTERM', interrupt)
  if (launcher !== undefined) process.on('SIGUSR2', passed)
  const parent = Number(launcher ?? process.ppid)
  // Detect the end of the parent process, and treat it like SIGTERM. npx sends SIGTERM only to the shell that runs this command, and the
  // shell exits without passing the signal on. This process then gets a new parent id. The parent id also changes if the launcher script is
  // killed.
  const checkParent = (): void => {
    if (counts.direct + counts.passed === 0 && process.ppid !== parent) interrupt()
  }
  const watch = isRunByNpx() || launcher !== undefined ? setInterval(checkParent, parentPollIntervalMs) : undefined
  return () => {
    clearInterval(watch)
    process.off('SIGINT', interrupt)
    process.off('SIGTERM', interrupt)
    process.off('SIGUSR2', passed)
  }
}

/** Whether npx started this command directly, rather than through another program. If so, this process must exit when npx exits. */
function isRunByNpx(): boolean {
  const { npm_command: command, npm_lifecycle_script: script = '' } = process.env
  return command === 'exec' && /^\W*instar\b/.test(script)
}

async function openPage(): Promise<RedrawableArea<string>> {
  const { default: logUpdate } = await import('log-update')
  return { draw: logUpdate, clear: () => logUpdate.clear(), close: () => logUpdate.done() }
}

async function askAtTerminal(question: string): Promise<string> {
  if (!process.stdin.isTTY)
    throw new InstarError(
      'BadInput',
      'This command asks for confirmation, and there is no terminal: confirm with --yes.'
    )
  // Print the question on standard error, because another program may read standard output.
  const terminal = createInterface({ input: process.stdin, output: process.stderr })
  try {
    return await terminal.question(question)
  } finally {
    terminal.close()
  }
}

async function askSecretAtTerminal(question: string): Promise<string> {
  if (!process.stdin.isTTY)
    throw new InstarError('BadInput', 'This command asks for a secret, and there is no terminal.')
  // Discard what the line editor prints and keep no history. Otherwise the secret would be visible or stored.
  const output = new Writable({ write: (_, __, done) => done() })
  const terminal = createInterface({ input: process.stdin, output, terminal: true, historySize: 0 })
  // Print the question only after echo is turned off. A script answers immediately, and its secret would otherwise be echoed.
  process.stderr.write(question)
  try {
    return await new Promise<string>((resolve, reject) => {
      const leave = () => reject(new InstarError('Stopped', 'Cancelled, so nothing was changed.'))
      terminal.once('SIGINT', leave).once('close', leave)
      terminal.question('').then(resolve, reject)
    })
  } finally {
    terminal.close()
    process.stderr.write('\n')
  }
}

/**
 * Returns the first line of standard input. It does not wait for the end of the input, because the other program may keep the pipe open.
 */
async function readLine(): Promise<string> {
  let text = ''
  process.stdin.setEncoding('utf8')
  for await (const part of process.stdin) {
    text = (text + String(part)).trimStart()
    if (text.includes('\n') || text.length > lineCharactersMax) break
  }
  return text.split('\n', 1).join('').trimEnd()
}
