// Polls a newly installed peer until its service responds, and prompts the operator for missing configuration values and permissions.

import { setTimeout as delay } from 'node:timers/promises'
import { hasService } from '@instar/core'
import {
  classesAtVersion,
  describeGrant,
  errorCodeOf,
  formatDuration,
  formatGrantCommands,
  ignoreErrorCode,
  InstarError,
  listRequiredConfigNames,
  messageOf,
  splitGrantName
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { isPeerRestartError, withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CheckFailedError } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirm } from '../options/confirm.js'
import type { PeerCommandOptions } from '../options/global.js'
import { fetchTrustAllowingNoVersions } from '../trust/fetch-trust.js'

const pollMs = 500
/** A problem is printed only after it has lasted this long, because a starting peer reports some problems briefly. */
const problemDelayMs = 3000
/** The timeout of one request to the peer. It is long, because a configuration change waits for the service to restart. */
const requestTimeoutMs = 60_000

/**
 * Waits until the service responds, and prints the result. The timeout restarts after each prompt that the operator answers, and while a
 * download makes progress.
 * @param allowPrograms restarts the peer with the permission to run programs
 * @throws InstarError Timeout, or BadInput if a prompt is needed and there is no terminal. It can also throw CommandRefusedError or
 *   CheckFailedError
 */
export async function waitForInstalledService(
  options: PeerCommandOptions,
  io: Io,
  allowPrograms: () => Promise<void>
): Promise<void> {
  const request = <T>(operation: (client: ControlClient) => Promise<T>) =>
    withControlClient({ ...options, timeout: requestTimeoutMs }, io, operation)
  const printProblems = createProblemPrinter(io)
  let [sinceMs, lastStep] = [io.now(), '']
  let status: PeerStatus | undefined
  io.line('- wait for the service')
  while (io.now() - sinceMs < options.timeout) {
    await delay(pollMs)
    // Ignore the errors that a restart causes, because the peer may restart for an update of Instar.
    const seen = await request(client => client.status()).catch(ignorePeerRestartError)
    if (seen === undefined) continue
    status = seen
    if (isServing(seen)) {
      printResult(seen, io)
      return
    }
    const step = JSON.stringify([seen.joined, seen.versions.map(each => each.progress?.done)])
    if (step !== lastStep) [sinceMs, lastStep] = [io.now(), step]
    const { isProgram, names, refused } = seen.joined
      ? await request(client => fetchServiceRequirements(client, seen, io))
      : noRequirements
    // Only a peer that is allowed to run programs reports `programLimits`. So if the field is missing, the operator has not given that
    // permission yet.
    if (isProgram && seen.programLimits === undefined) await askToAllowPrograms(seen, io).then(allowPrograms)
    else if (names.length + refused.length > 0)
      await askForConfigValues(names, refused, io, set => request(client => client.changeConfig({ set })))
    else if (seen.host.crashLoop !== undefined) throw new CheckFailedError(describeUnreadyService('', seen))
    else {
      printProblems(seen.problems)
      continue
    }
    sinceMs = io.now()
  }
  throw new InstarError('Timeout', describeUnreadyService(` after ${formatDuration(options.timeout)}`, status))
}

function ignorePeerRestartError(thrown: unknown): undefined {
  if (isPeerRestartError(thrown)) return undefined
  throw thrown
}

function isServing(status: PeerStatus): boolean {
  const { joined, served, host } = status
  return joined && (!hasService(status) || (served !== undefined && host.unready === undefined))
}

const noRequirements = { isProgram: false, names: [], refused: [] }

/** Returns whether the running version is a program, and the names of the configuration values that are missing or invalid. */
async function fetchServiceRequirements(client: ControlClient, status: PeerStatus, io: Io) {
  const { log } = await fetchTrustAllowingNoVersions(client, io.now())
  const { program, needs } = classesAtVersion(log, status.running.version).get(status.class) ?? {}
  const { names: stored, pending = '' } = await client.config()
  const required = new Set([...(needs?.config ?? []), ...listRequiredConfigNames(program)])
  // While its service is not running, a peer stores configuration values without validating them. When the service next starts, the peer
  // reports the invalid values in `pending`.
  const refused = stored.filter(name => ` ${pending}`.includes(` ${name} is not valid`))
  return { isProgram: program !== undefined, names: [...required].filter(name => !stored.includes(name)), refused }
}

async function askToAllowPrograms({ warnings = [] }: PeerStatus, io: Io): Promise<void> {
  const remedy = 'run `sudo instar peer start --allow-programs`, or remove the peer with `sudo instar peer uninstall`.'
  const blockedMessage = `The peer is installed, but its service is a program, and needs your consent: ${remedy}`
  if (!io.canAsk) throw new InstarError('BadInput', blockedMessage)
  for (const warning of warnings) io.err(`! ${warning}`)
  await confirm(
    'The service is a program. May this peer run the programs that its authors sign?',
    {},
    io,
    blockedMessage
  )
}

async function askForConfigValues(
  missing: readonly string[],
  refused: readonly string[],
  io: Io,
  store: (values: Record<string, string>) => Promise<unknown>
): Promise<void> {
  const names = [...missing, ...refused]
  for (const name of refused) io.err(`The value of ${name} is not valid for this service.`)
  const blockedMessage = describeMissingConfig(names)
  if (!io.canAsk) throw new InstarError('BadInput', blockedMessage)
  io.err('The service needs these values. Your input is not shown.')
  const values: Record<string, string> = {}
  for (const name of names) {
    const form = name.startsWith('database.') ? ' (such as own:postgresql://user:password@host/name)' : ''
    const allowed = describeGrant(name)
    if (allowed !== undefined)
      await confirm(`The service needs a grant that ${allowed}. Grant it?`, {}, io, blockedMessage)
    const value = allowed ? 'yes' : await io.askSecret(`${name}${form}: `).catch(ignoreErrorCode('Stopped'))
    if (!value) throw new InstarError('BadInput', blockedMessage)
    values[name] = value
  }
  await store(values).catch((thrown: unknown) => {
    if (errorCodeOf(thrown) !== 'BadInput') throw thrown
    // The peer has rejected the values, so they are still missing, and the polling loop prompts for them again.
    io.err(messageOf(thrown))
  })
}

/**
 * Returns a message that lists the missing configuration values and grants. The message also shows the commands that supply them to an
 * installed peer.
 */
export function describeMissingConfig(names: readonly string[]): string {
  const values = names.filter(name => splitGrantName(name) === undefined)
  const commands = formatGrantCommands(names.flatMap(name => splitGrantName(name) ?? [])).map(
    each => `\`sudo ${each}\``
  )
  const needs = [
    values.length > 0 &&
      `the values ${values.join(', ')}: write NAME=value lines into a private file, and run \`sudo instar service config --file <path>\``,
    commands.length > 0 && `grants: run ${commands.join(' and ')}`
  ]
  return `The peer is installed, but its service needs ${needs.filter(Boolean).join('. It also needs ')}.`
}

/** Returns a function that prints each problem once, as soon as the problem has lasted for `problemDelayMs`. */
function createProblemPrinter(io: Io): (problems: readonly string[]) => void {
  const dueMs = new Map<string, number>()
  return problems => {
    for (const problem of problems) {
      const due = dueMs.get(problem) ?? io.now() + problemDelayMs
      dueMs.set(problem, due > io.now() ? due : Infinity)
      if (due <= io.now()) io.line(io.style('yellow', `! ${problem}`))
    }
  }
}

function describeUnreadyService(when: string, status: PeerStatus | undefined): string {
  const problems = status?.problems.map(each => ` ${each}`).join('') ?? ''
  return `The peer is installed and keeps trying, but its service does not respond${when}: see \`sudo instar status\` and \`journalctl -u instar\`.${problems}`
}

function printResult(status: PeerStatus, io: Io): void {
  const { peer, name, network, addresses, warnings = [], problems } = status
  const version = status.runs ?? status.running.version
  const urls = status.endpoints?.flatMap(each => each.listeners) ?? []
  io.result({ installed: true, peer, name, network, addresses, version, urls, warnings, problems }, () => [
    ...[...warnings, ...problems].map(each => io.style('yellow', `! ${each}`)),
    !hasService(status)
      ? `The peer ${name} runs.`
      : `The peer ${name} serves version ${version}${urls.length === 0 ? '' : ` at ${urls.join(' and ')}`}.`,
    'See its status with `sudo instar status`, and its output with `journalctl -u instar`.'
  ])
}
