// Follows an installed peer until its service answers, and asks the operator for what it lacks.

import { setTimeout as delay } from 'node:timers/promises'
import {
  classesAt,
  durationWords,
  errorCodeOf,
  grantWords,
  hasService,
  InstarError,
  messageOf,
  requiredConfigOf,
  toGrant,
  toGrantCommands,
  unlessCode
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { withPeer } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CheckFailed } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirm } from '../options/confirm.js'
import type { PeerOptions } from '../options/global.js'
import { readAnyTrust } from '../trust/read-trust.js'

const pollMs = 500
/** A peer that starts has some problems for a moment. */
const problemDelayMs = 3000
/** One request may take this long. A change of values waits for the service's restart. */
const requestMs = 60_000

/**
 * Waits until the service answers, and prints the result. The time limit begins anew after each answer of the operator, and while a
 * download advances.
 *
 * @param allowPrograms restarts the peer with that permission
 * @throws InstarError Timeout, or BadInput if it must ask and has no terminal; Refused, CheckFailed
 */
export async function awaitService(options: PeerOptions, io: Io, allowPrograms: () => Promise<void>): Promise<void> {
  const ask = <T>(operation: (client: ControlClient) => Promise<T>) =>
    withPeer({ ...options, timeout: requestMs }, io, operation)
  const printProblems = createProblemPrinter(io)
  let [sinceMs, lastStep] = [io.now(), '']
  let status: PeerStatus | undefined
  io.line('- wait for the service')
  while (io.now() - sinceMs < options.timeout) {
    await delay(pollMs)
    // The peer may restart for an update of Instar.
    const seen = await ask(client => client.status()).catch(unlessAway)
    if (seen === undefined) continue
    status = seen
    if (isServing(seen)) {
      printResult(seen, io)
      return
    }
    const step = JSON.stringify([seen.joined, seen.versions.map(each => each.progress?.done)])
    if (step !== lastStep) [sinceMs, lastStep] = [io.now(), step]
    const { isProgram, names, refused } = seen.joined ? await ask(client => needsOf(client, seen, io)) : nothing
    // Only a peer that may run programs reports their limits.
    if (isProgram && seen.programLimits === undefined) await askForConsent(seen, io).then(allowPrograms)
    else if (names.length + refused.length > 0)
      await askForValues(names, refused, io, set => ask(client => client.changeConfig({ set })))
    else if (seen.host.crashLoop !== undefined) throw new CheckFailed(notAnswering('', seen))
    else {
      printProblems(seen.problems)
      continue
    }
    sinceMs = io.now()
  }
  throw new InstarError('Timeout', notAnswering(` after ${durationWords(options.timeout)}`, status))
}

function unlessAway(thrown: unknown): undefined {
  if (/^(PeerNotRunning|Stopped|AccessDenied|ECONNRESET|EPIPE)$/.test(errorCodeOf(thrown))) return undefined
  throw thrown
}

function isServing(status: PeerStatus): boolean {
  const { joined, served, host } = status
  return joined && (!hasService(status) || (served !== undefined && host.unready === undefined))
}

const nothing = { isProgram: false, names: [], refused: [] }

/** Says whether the running version is a program, and which values it lacks or refuses. */
async function needsOf(client: ControlClient, status: PeerStatus, io: Io) {
  const { log } = await readAnyTrust(client, io.now())
  const { program, needs } = classesAt(log, status.running.version).get(status.class) ?? {}
  const { names: stored, pending = '' } = await client.config()
  const required = new Set([...(needs?.config ?? []), ...requiredConfigOf(program)])
  // A peer whose class is not running stores any value. The next start of the class then names those that it refuses.
  const refused = stored.filter(name => ` ${pending}`.includes(` ${name} is not valid`))
  return { isProgram: program !== undefined, names: [...required].filter(name => !stored.includes(name)), refused }
}

async function askForConsent({ warnings = [] }: PeerStatus, io: Io): Promise<void> {
  const remedy = 'run `sudo instar peer start --allow-programs`, or remove the peer with `sudo instar peer uninstall`.'
  const waits = `The peer is installed, but its service is a program, and needs your consent: ${remedy}`
  if (!io.canAsk) throw new InstarError('BadInput', waits)
  for (const warning of warnings) io.err(`! ${warning}`)
  await confirm('The service is a program. May this peer run the programs that its authors sign?', {}, io, waits)
}

async function askForValues(
  missing: readonly string[],
  refused: readonly string[],
  io: Io,
  store: (values: Record<string, string>) => Promise<unknown>
): Promise<void> {
  const names = [...missing, ...refused]
  for (const name of refused) io.err(`The value of ${name} is not valid for this service.`)
  const waits = describeNeeds(names)
  if (!io.canAsk) throw new InstarError('BadInput', waits)
  io.err('The service needs these values. Your input is not shown.')
  const values: Record<string, string> = {}
  for (const name of names) {
    const form = name.startsWith('database.') ? ' (such as own:postgresql://user:password@host/name)' : ''
    const allowed = grantWords(name)
    if (allowed !== undefined) await confirm(`The service needs a grant that ${allowed}. Grant it?`, {}, io, waits)
    const value = allowed ? 'yes' : await io.askSecret(`${name}${form}: `).catch(unlessCode('Stopped'))
    if (!value) throw new InstarError('BadInput', waits)
    values[name] = value
  }
  await store(values).catch((thrown: unknown) => {
    if (errorCodeOf(thrown) !== 'BadInput') throw thrown
    // The values are still missing, so the caller asks again.
    io.err(messageOf(thrown))
  })
}

/** Returns a message with the commands that give an installed peer these values and grants. */
export function describeNeeds(names: readonly string[]): string {
  const values = names.filter(name => toGrant(name) === undefined)
  const commands = toGrantCommands(names.flatMap(name => toGrant(name) ?? [])).map(each => `\`sudo ${each}\``)
  const needs = [
    values.length > 0 &&
      `the values ${values.join(', ')}: write NAME=value lines into a private file, and run \`sudo instar service config --file <path>\``,
    commands.length > 0 && `grants: run ${commands.join(' and ')}`
  ]
  return `The peer is installed, but its service needs ${needs.filter(Boolean).join('. It also needs ')}.`
}

/** Prints each problem once, if it lasts. */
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

function notAnswering(when: string, status: PeerStatus | undefined): string {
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
