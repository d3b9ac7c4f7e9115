// Chooses the release of Instar that runs a peer. No other command ever runs a delivered release.

import { fileURLToPath } from 'node:url'
import { InstarError, defined, errorCodeOf } from '@instar/core'
import type { PeerOptions } from '@instar/node'
import { assertNotRootIn, instarVersion } from '@instar/node/control'
import { withPeer } from '../control/connect.js'
import { type Io, passphraseVariable } from '../io.js'
import { runPeer } from './run-peer.js'

/** With this exit code, a peer asks its launcher to start it again. */
const restartExitCode = 75
const answerMs = 5000

/**
 * Runs a peer in this process, or hands it over to the launcher.
 *
 * @param keyWords the options for online keys, which the peer does not remember
 */
export async function launchPeer(io: Io, options: PeerOptions, keyWords: readonly string[]): Promise<void> {
  const { isOptedIn, maybeExcuseStart, needsLauncher, summariseData } = await import('@instar/node')
  const { dataDirectory, onlineKeys, ...remembered } = options
  const { INSTAR_RUNS_AS: role, INSTAR_OPTIONS: passed = '{}', [passphraseVariable]: passphrase, ...others } = io.env
  if (role === 'rehearsal') {
    io.out(`Instar ${instarVersion} ${await summariseData(dataDirectory)}`)
    return
  }
  if (role === 'installed' || role === 'current' || role === 'candidate') {
    const all = { ...(JSON.parse(passed) as object), ...options, runsAs: role } as const
    return runPeer(io, all, () => io.exit(restartExitCode)).catch(async (thrown: unknown) => {
      await maybeExcuseStart(dataDirectory, thrown)
      throw thrown
    })
  }
  const { becomeScript } = io
  if (becomeScript === undefined || !(await isOptedIn(options))) return runPeer(io, options)

  const inBin = (name: string): string => fileURLToPath(new URL(`../../bin/${name}`, import.meta.url))
  const launcher = [inBin('launcher.sh'), dataDirectory, process.execPath, inBin('instar.js')]
  const words = [...launcher, 'peer', 'start', '--data', dataDirectory, ...keyWords, ...(io.isJson ? ['--json'] : [])]
  // Delivered code gets the passphrase only if it has to open the online keys.
  const env = defined({ ...others, [passphraseVariable]: onlineKeys && passphrase }) as Record<string, string>
  if (!(await needsLauncher(options)))
    return runPeer(io, { ...options, runsAs: 'installed' }, () => becomeScript(words, env))
  // The launcher would run the files of another user as root.
  assertNotRootIn(dataDirectory, dataDirectory)
  await assertNotRunning(dataDirectory, io)
  becomeScript(words, { ...env, INSTAR_OPTIONS: JSON.stringify(remembered) })
}

/** A second launcher would count its refused starts as crashes of the candidate. */
async function assertNotRunning(data: string, io: Io): Promise<void> {
  const isRunning = await withPeer({ data, timeout: answerMs }, io, client => client.status()).then(
    () => true,
    (thrown: unknown) => errorCodeOf(thrown) === 'Timeout'
  )
  if (isRunning)
    throw new InstarError('DataDirectoryInUse', `The data directory ${data} is in use: stop its peer first.`)
}
