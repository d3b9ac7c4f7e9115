import { messageOf } from '@instar/core'
import { serveDashboard } from '@instar/dashboard'
import { helpText, parseDemoOptions, type DemoOptions } from './options.js'
import { DemoRun } from './run-demo.js'
import { Screen } from './screen.js'
import { demoSettings } from './settings.js'
import { summaryText } from './summary-text.js'

const interruptedExitCode = 130

/** The program behind `npm run demo`. It runs the demo and always stops the peers that it has started. */
async function main(options: DemoOptions): Promise<number> {
  const stream = options.json ? process.stderr : process.stdout
  const interrupt = new AbortController()
  let screen: Screen | undefined = undefined
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      if (interrupt.signal.aborted) process.exit(interruptedExitCode)
      interrupt.abort(new Error(`interrupted by ${signal}`))
      screen?.close()
      stream.write('\nStopping all peers. Ctrl-C again stops them by force.\n')
    })
  }
  const run = new DemoRun(demoSettings, interrupt.signal)
  // If this process ends because of a bug, it must also end the peers.
  process.once('exit', () => run.kill())
  const isLive = stream.isTTY && !options.plain && !options.json
  screen = new Screen({ stream, isLive, frame: () => run.frame(), elapsedMs: () => run.elapsedMs() })
  try {
    return await play(run, screen, options, interrupt.signal)
  } finally {
    screen.close()
    await run.stop()
  }
}

async function play(run: DemoRun, screen: Screen, options: DemoOptions, signal: AbortSignal): Promise<number> {
  const stream = options.json ? process.stderr : process.stdout
  try {
    const summary = await run.play(screen)
    screen.close()
    stream.write(`\n${summaryText(summary, screen.paint)}\n`)
    if (options.json) process.stdout.write(`${JSON.stringify(summary)}\n`)
    if (options.keep) await keepRunning(run, stream, signal)
    return summary.ok ? 0 : 1
  } catch (thrown) {
    if (signal.aborted) return interruptedExitCode
    screen.close()
    stream.write(`\n${screen.paint('red', `The demo failed: ${messageOf(thrown, 4000)}`)}\n`)
    return 1
  }
}

async function keepRunning(run: DemoRun, stream: NodeJS.WriteStream, signal: AbortSignal): Promise<void> {
  const dataDirectory = `${run.directory}/peer-1`
  const data = `--data ${dataDirectory}`
  const dashboard = await serveDashboard({ dataDirectory })
  stream.write(
    [
      '',
      'The network runs until Ctrl-C. See it in a browser:',
      `  ${dashboard.url}`,
      'Or try these commands in another terminal, in this folder:',
      '  export PATH="$PWD/bin:$PATH"',
      `  instar status --watch ${data}`,
      `  instar why ${data}`,
      `  instar call contains 2500 ${data}`,
      `Folders and logs of all peers are in ${run.directory}`,
      ''
    ].join('\n')
  )
  if (!signal.aborted) await new Promise(resolve => signal.addEventListener('abort', resolve, { once: true }))
  await dashboard.close()
}

function parse(): DemoOptions | string {
  try {
    return parseDemoOptions(process.argv.slice(2))
  } catch (thrown) {
    return messageOf(thrown)
  }
}

const options = parse()
if (typeof options === 'string') {
  process.stderr.write(`${options}\n\n${helpText}`)
  process.exitCode = 2
} else if (options.help) {
  process.stdout.write(helpText)
} else {
  // Exit explicitly, because pending calls to stopped peers would keep the process alive.
  process.exit(await main(options))
}
