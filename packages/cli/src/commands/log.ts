import { InstarError, plural, unlessCode } from '@instar/core'
import { auditTail, checkAudit } from '@instar/node/control'
import { between } from '../options/values.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { type PeerOptions, dataDirectoryOf } from '../options/global.js'

interface LogOptions extends PeerOptions {
  readonly limit: number
  readonly check?: true
  readonly audit?: true
}

export function addLog(program: Command): void {
  program
    .command('log')
    .description(
      'Prints the last lines of the log of a running peer, oldest first. With --audit, it prints the audit log instead, which records what the peer trusted, refused and signed. The audit log can also be read while the peer is stopped.'
    )
    .option('-n, --limit <count>', 'number of lines', between(1, 9999), 50)
    .option('--audit', 'print the audit log')
    .option(
      '--check',
      'check the hash chain of the audit log, and name the first line that was changed, removed or moved'
    )
    .notWith('--check', ['--limit'])
    .examples('instar log -n 200 --data ./one', 'instar log --audit', 'instar log --check')
    .run(async (io, options: LogOptions) => {
      if (options.check === true) {
        await checkLog(options, io)
        return
      }
      const lines =
        options.audit === true
          ? await auditTail(dataDirectoryOf(options, io), options.limit)
          : await withPeer(options, io, async client => client.log(options.limit))
      for (const line of lines) io.result({ line }, () => line)
    })
}

async function checkLog(options: PeerOptions, io: Io): Promise<void> {
  const directory = dataDirectoryOf(options, io)
  // Ask a running peer for its last line before reading the files, so that they already contain that line.
  const running = await withPeer(options, io, client => client.status()).catch(unlessCode('PeerNotRunning'))
  const { flaw, head, ...check } = await checkAudit(directory, running?.audit)
  if (flaw !== undefined) {
    const place = flaw.line === 0 ? flaw.file : `${flaw.file}, line ${flaw.line}`
    throw new InstarError(
      'AuditDamaged',
      `The audit log in ${directory} was changed. ${place}: ${flaw.text}. Do not touch the files, and compare them with a backup.`,
      { detail: { file: flaw.file, line: flaw.line, flaw: flaw.text } }
    )
  }
  io.result({ whole: true, ...check, head }, () => [
    `The audit log is intact: ${check.lines} lines in ${plural(check.files, 'file')}, line ${check.first ?? 0} to line ${head?.seq ?? 0}.`,
    ...(check.first === 1
      ? []
      : [`Lines before ${check.first ?? 0} were not checked, because their files are not here.`]),
    ...(check.tornBytes === 0 ? [] : [`The last ${check.tornBytes} bytes are an incomplete line.`]),
    `head     ${head?.seq ?? 0} ${head?.hash ?? ''}`
  ])
}
