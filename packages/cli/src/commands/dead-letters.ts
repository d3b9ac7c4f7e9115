import { formatCount, InstarError } from '@instar/formats'
import type { DeadLetterRetryResponse, DeadLetterSelector, DeadLetterSummary } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { resolvePeerId } from '../control/resolve-peer.js'
import { CheckFailedError } from '../exit-code.js'
import type { Io } from '../io.js'
import type { PeerCommandOptions } from '../options/global.js'
import { parseCount } from '../options/values.js'
import type { OutputLines } from '../output/lines.js'

interface Options extends PeerCommandOptions {
  readonly limit: number
  readonly to?: string
  readonly all?: true
  readonly retry?: true
  readonly evenIfRun?: true
  readonly drop?: true
}

/** Adds `instar service dead-letters`. */
export function addDeadLettersCommand(service: CliCommand): void {
  service
    .command('dead-letters')
    .argument('[ids...]', 'with --retry or --drop: the ids of calls')
    .summary('list, retry or drop dead letters: calls that the outbox could not deliver')
    .description(
      'Lists the dead letters, which are the calls of ctx.after that the outbox no longer tries to deliver, and the cause of each. A retry puts calls at the end of the outbox, with their original arguments. A retry skips a call that may already have run, unless you add --even-if-run. A call that its receiver has declined, or that an operator has removed, is retried only if you give its id. You cannot undo --drop.'
    )
    .option('--to <peer>', 'only the calls to this receiver')
    .option('--limit <count>', 'list at most this many calls', parseCount, 100)
    .option('--retry', 'send calls again')
    .option('--even-if-run', 'with --retry: also send calls that may then run twice')
    .option('--drop', 'delete calls permanently')
    .option('--all', 'with --retry or --drop: all calls')
    .notWith('--retry', ['--limit', '--drop'])
    .notWith('--drop', ['--limit'])
    .onlyWith('--retry', ['--even-if-run'])
    .examples(
      'instar service dead-letters',
      'instar service dead-letters --retry --all',
      'instar service dead-letters --drop 3f9a1c07b2e4'
    )
    .run(async (io, ids: readonly string[], options: Options) => {
      assertSelection(ids, options)
      await withControlClient(options, io, async client => {
        const peer = options.to === undefined ? undefined : await resolveReceiver(options.to, client)
        const target: DeadLetterSelector = options.all
          ? { all: true }
          : peer === undefined
            ? { ids: [...ids] }
            : { peer }
        if (options.retry) {
          reportRetry(await client.retryDeadLetters(target, options.evenIfRun ?? false), ids, io)
        } else if (options.drop) {
          const letters = await client.dropDeadLetters(target)
          io.result({ letters }, () => `Dropped ${formatCount(letters.length, 'call')}.`)
          assertAllIdsFound(ids, letters)
        } else {
          const letters = await client.deadLetters(options.limit, peer)
          const none = `There is no dead letter${peer === undefined ? '' : ` for ${options.to}`}.`
          io.result({ letters }, () => (letters.length === 0 ? none : formatDeadLetterTable(letters, io)))
        }
      })
    })
}

function assertSelection(ids: readonly string[], { retry, drop, all, to }: Options): void {
  const isChange = retry ?? drop ?? false
  if (isChange && [ids[0], to, all].filter(each => each !== undefined).length !== 1)
    throw new InstarError(
      'BadInput',
      'Give either the ids of calls, --to or --all. `instar service dead-letters` lists the calls.'
    )
  if (!isChange && (ids[0] ?? all) !== undefined)
    throw new InstarError('BadInput', 'Ids and --all select calls to change: add --retry or --drop, or leave them out.')
}

/**
 * Resolves the value of `--to` to a receiver of dead letters. A receiver need not be a member. So if dead letters are addressed to exactly
 * this text, it is returned unchanged. Otherwise it is looked up as a peer's name or id.
 */
async function resolveReceiver(text: string, client: ControlClient): Promise<string> {
  return (await client.deadLetters(1, text)).length > 0 ? text : resolvePeerId(text, await client.wholeStatus())
}

const skipReasonTexts = {
  deliberate: 'that a receiver has declined or an operator has removed: give the id of such a call to retry it',
  mayHaveRun: "that may have run already: check the receiver's state, and add --even-if-run if a second run is safe",
  noRoom: 'because the outbox is half full: repeat this command when it has emptied',
  unreadable: 'that this Instar cannot read: update Instar, or use --drop'
}

function reportRetry(result: DeadLetterRetryResponse, ids: readonly string[], io: Io): void {
  const { retried, skipped } = result
  const risky = retried.filter(each => each.mayHaveRun).length
  const skips = [...Map.groupBy(skipped, each => each.why)].map(([why, { length }]) => ({
    isFailure: why !== 'deliberate',
    text: `Skipped ${formatCount(length, 'call')} ${skipReasonTexts[why]}.`
  }))
  io.result(result, () => [
    `Moved ${formatCount(retried.length, 'call')} to the outbox.`,
    risky === 0
      ? []
      : io.style('yellow', `! ${formatCount(risky, 'call')} may have run already, and can now run twice.`),
    skips.flatMap(({ isFailure, text }) => (isFailure ? [] : text))
  ])
  const failures = skips.flatMap(({ isFailure, text }) => (isFailure ? text : []))
  if (failures.length > 0) throw new CheckFailedError(failures.join(' '))
  assertAllIdsFound(ids, retried)
}

function assertAllIdsFound(ids: readonly string[], found: readonly DeadLetterSummary[]): void {
  const missing = ids.find(id => !found.some(each => each.id === id))
  if (missing !== undefined)
    throw new CheckFailedError(`No dead letter has the id ${missing}: instar service dead-letters lists them.`)
}

function formatDeadLetterTable(letters: readonly DeadLetterSummary[], io: Io): OutputLines {
  const rows = letters.map(({ id, peer, className, method, queued, cause, mayHaveRun, lastError, reason }) => [
    id,
    io.names.formatNameAndId(peer),
    cause === 'unreadable' ? '' : `${className}.${method}`,
    queued,
    cause,
    mayHaveRun ? 'unknown' : 'no',
    lastError === undefined ? '' : `${lastError}: ${reason}`
  ])
  return io.table(['ID', 'TO', 'COMMAND', 'QUEUED', 'CAUSE', 'HAS RUN', 'LAST ERROR'], rows)
}
