// The program behind `npm run demo`. It always stops the peers that it has started, and removes their folder.

import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { parseArgs, styleText } from 'node:util'
import { errorCodeOf, messageOf } from '@instar/formats'
import { serveDashboard } from '@instar/dashboard'
import { createLocalNetwork, createTemporaryFolder, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { runDemoScenario } from './scenario.js'
import { DemoScreen } from './screen.js'
import { storeClassPaths, StoreNetwork } from './store-network.js'

const helpText = `Usage: npm run demo -- [options]

Runs a replicated store on this machine, and upgrades it while clients of the
old and the new version check every answer. Kills one store during its upgrade,
adds another one, and then shows a bad release stopping at one store.

  --keep   leave the network running afterwards, until Ctrl-C
  --plain  print no live table (default if the output is not a terminal)
  --help   this text

Exit codes: 0 no error, 1 an answer is wrong or a step fails, 2 the command
line is wrong, 130 stopped by Ctrl-C.
`
const interruptedExitCode = 130

const options = parseOptions()
if (options.help) print(helpText)
// Exit explicitly, because pending calls to stopped peers would keep the process alive.
else process.exit(await main())

async function main(): Promise<number> {
  const screen = new DemoScreen()
  const interrupted = watchSignals(screen)
  const directory = createTemporaryFolder('instar-demo-')
  let network: LocalNetwork | undefined
  process.once('exit', () => {
    for (const peer of network?.peers ?? []) killGroup(peer)
    rmSync(directory, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 })
  })
  try {
    screen.log('creating a network with a gateway and five stores')
    network = await createLocalNetwork({ classes: storeClassPaths, directory })
    const service = new StoreNetwork(network, interrupted)
    screen.watch(service, process.stdout.isTTY && !options.plain)
    const summary = await runDemoScenario(service, line => screen.log(line))
    screen.close()
    print(
      '',
      screen.replaceIdsWithNames(summary.join('\n')),
      '',
      styleText('green', `No error. ${screen.elapsed} in all.`)
    )
    if (options.keep) await keepRunning(service.gateway, interrupted)
    return 0
  } catch (thrown) {
    if (interrupted.aborted) return interruptedExitCode
    screen.close()
    print('', styleText('red', `The demo failed: ${thrown instanceof Error ? thrown.message : messageOf(thrown)}`))
    return 1
  } finally {
    await network?.stop({ keep: true })
  }
}

function parseOptions() {
  const flag = { type: 'boolean', default: false } as const
  try {
    return parseArgs({ options: { help: flag, keep: flag, plain: flag } }).values
  } catch (thrown) {
    process.stderr.write(`${messageOf(thrown)}\n\n${helpText}`)
    return process.exit(2)
  }
}

/** Returns a signal that aborts at the first Ctrl-C. A second Ctrl-C exits the process at once. */
function watchSignals(screen: DemoScreen): AbortSignal {
  const interrupt = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      if (interrupt.signal.aborted) process.exit(interruptedExitCode)
      interrupt.abort(new Error(`interrupted by ${signal}`))
      screen.close()
      print('', 'Stopping all peers. Ctrl-C again stops them by force.')
    })
  }
  return interrupt.signal
}

async function keepRunning({ dataDirectory }: LocalPeer, interrupted: AbortSignal): Promise<void> {
  const dashboard = await serveDashboard({ dataDirectory })
  print(
    '',
    'The network runs until Ctrl-C. See it in a browser:',
    `  ${dashboard.url}`,
    'Or try these commands in another terminal, in this folder:',
    `  export PATH="$PWD/bin:$PATH" INSTAR_DATA=${dataDirectory}`,
    '  instar status',
    '  instar call get concepts/model.md'
  )
  if (!interrupted.aborted) await once(interrupted, 'abort')
  await dashboard.close()
}

/** Kills a peer's process group. Its host then exits by itself. */
function killGroup({ pid }: LocalPeer): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL')
  } catch (thrown) {
    if (errorCodeOf(thrown) !== 'ESRCH') throw thrown
  }
}

function print(...lines: readonly string[]): void {
  process.stdout.write(`${lines.join('\n')}\n`)
}
