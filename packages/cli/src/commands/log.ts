import { setTimeout as delay } from 'node:timers/promises'
import { formatCount, ignoreErrorCode, InstarError, maybeParseJson } from '@instar/formats'
import { checkPeerAuditLog, loadAuditLogTail } from '@instar/node/control'
import { createIntegerRangeParser, parseDuration } from '../options/values.js'
import type { CliCommand } from '../command.js'
import { retryAcrossPeerRestarts, withControlClient } from '../control/connect.js'
import type { Io } from '../io.js'
import { type PeerCommandOptions, resolveDataDirectory } from '../options/global.js'

interface LogOptions extends PeerCommandOptions {
  readonly limit?: number
  readonly since?: string
  readonly follow?: true
  readonly check?: true
  readonly audit?: true
}

const linesMax = 9999
const followEveryMs = 250

export function addLogCommand(program: CliCommand): void {
  program
    .command('log')
    .argument('[process]', 'print only the lines of this process')
    .description(
      'Prints the last lines of the log of a running peer, oldest first. Each line names its process, and --json prints it as it is stored. With --audit, it prints the audit log instead, which records what the peer trusted, refused and signed. The audit log can also be read while the peer is stopped.'
    )
    .option(
      '-n, --limit <count>',
      'number of lines (default: 50, or 9999 with --since)',
      createIntegerRangeParser(1, linesMax)
    )
    .option('-f, --follow', 'keep printing new lines until Ctrl-C')
    .option('--since <time>', 'leave out older lines, such as 10m or 2027-01-31T12:00')
    .option('--audit', 'print the audit log')
    .option(
      '--check',
      'check the hash chain of the audit log, and name the first line that was changed, removed or moved'
    )
    .notWith('--check', ['--limit', '--follow', '--since'])
    .notWith('--audit', ['--follow', '--since'])
    .examples(
      'instar log -n 200 --data ./one',
      'instar log db --follow --since 10m',
      'instar log --audit',
      'instar log --check'
    )
    .run(async (io, process: string | undefined, options: LogOptions) => {
      if (!options.check && !options.audit) return printLog(process, options, io)
      if (process !== undefined)
        throw new InstarError('BadInput', `The audit log has no processes: leave out ${process}.`)
      if (options.check) return checkAuditLog(options, io)
      for (const line of await loadAuditLogTail(resolveDataDirectory(options, io), options.limit ?? 50))
        io.result({ line }, () => line)
    })
}

async function printLog(process: string | undefined, options: LogOptions, io: Io): Promise<void> {
  const since = options.since && resolveSinceOption(options.since, io.now())
  const print = async (lines: number, after?: string): Promise<string> => {
    const found = await withControlClient(options, io, client => client.searchLog({ lines, after, since, process }))
    for (const line of found.lines) io.result({ line }, () => formatLogLine(line))
    return found.next
  }
  let next = await print(options.limit ?? (since ? linesMax : 50))
  while (options.follow) {
    await delay(followEveryMs)
    next = await retryAcrossPeerRestarts(() => print(linesMax, next), io)
  }
}

function resolveSinceOption(text: string, nowMs: number): string {
  try {
    return new Date(/^\d{4}-/.test(text) ? text : nowMs - parseDuration(text)).toISOString()
  } catch (cause) {
    throw new InstarError('BadInput', `--since ${text} is not a time: write one such as 10m or 2027-01-31T12:00.`, {
      cause
    })
  }
}

/**
 * Formats a JSON log line as text that shows the local time, the process that wrote the line, and the message. For the peer's own lines, as
 * opposed to the service's output, the text also shows the remaining JSON fields.
 */
function formatLogLine(line: string): string {
  const {
    time,
    level,
    msg = '',
    stream,
    ...fields
  } = Object(maybeParseJson(line)) as Record<string, string | undefined>
  if (time === undefined) return line
  const [{ source = 'host', process }, at] = [fields, new Date(time).toLocaleString('sv')]
  const writer = source === 'program' ? (process ?? 'main') : process ? `${process} (${source})` : source
  if (stream !== undefined) return `${at} ${writer} | ${msg.slice(process ? process.length + 2 : 0)}`
  const details = Object.entries(fields).map(([name, value]) => ` ${name}=${JSON.stringify(value)}`)
  return `${at} instar ${Number(level) >= 40 ? '!' : '-'} ${msg}${details.join('')}`
}

async function checkAuditLog(options: PeerCommandOptions, io: Io): Promise<void> {
  const directory = resolveDataDirectory(options, io)
  // If the peer is running, fetch its last audit entry first, and read the log files afterwards. In this order, intact files always contain
  // that entry.
  const running = await withControlClient(options, io, client => client.status()).catch(
    ignoreErrorCode('PeerNotRunning')
  )
  const { flaw, head, ...check } = await checkPeerAuditLog(directory, running?.audit)
  if (flaw !== undefined) {
    const place = flaw.line === 0 ? flaw.file : `${flaw.file}, line ${flaw.line}`
    throw new InstarError(
      'AuditDamaged',
      `The audit log in ${directory} was changed. ${place}: ${flaw.text}. Do not touch the files, and compare them with a backup.`,
      { detail: { file: flaw.file, line: flaw.line, flaw: flaw.text } }
    )
  }
  io.result({ whole: true, ...check, head }, () => [
    `The audit log is intact: ${check.lines} lines in ${formatCount(check.files, 'file')}, line ${check.first ?? 0} to line ${head?.seq ?? 0}.`,
    ...(check.first === 1
      ? []
      : [`Lines before ${check.first ?? 0} were not checked, because their files are not here.`]),
    ...(check.tornBytes === 0 ? [] : [`The last ${check.tornBytes} bytes are an incomplete line.`]),
    `head     ${head?.seq ?? 0} ${head?.hash ?? ''}`
  ])
}
