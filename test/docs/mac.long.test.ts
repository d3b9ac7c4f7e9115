// These tests run Instar on an imitation of macOS. The workflow's job `mac` uses a real one.

import { describe, expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { cloneOnMac, startImitatedMac } from '../fixtures/imitated-mac.js'
import { needs } from '../fixtures/needs.js'
import { extractShownCommands, type Terminal } from '../fixtures/terminal.js'
import { findReadmeSection, runShownCommands } from './walkthroughs.js'

const steps = findReadmeSection('Start, join, publish')
const startedLines = extractShownCommands(steps).find(each => each.command.includes('peer start'))!.lines

/** Starts the stopped peer in /tmp/try/ada, and returns the first successful response of its service. */
async function startPeer(mac: Terminal, options = ''): Promise<string> {
  const port = await reserveFreePort()
  const start = `instar peer start --data /tmp/try/ada --http ${port} --listen /ip4/127.0.0.1/tcp/0 ${options}`
  await mac.run(start, startedLines)
  const request = () => fetch(`http://127.0.0.1:${port}`).then(response => (response.ok ? response.text() : undefined))
  await expect.poll(request, { timeout: 60_000 }).toBeDefined()
  return (await request())!
}

/** Kills the peer that has started this process, and waits until the peer is gone. */
async function killParent(mac: Terminal, pid: number): Promise<void> {
  await mac.run(`peer=$(ps -o ppid= -p ${pid}); kill -KILL $peer && while kill -0 $peer; do :; done 2> /dev/null`)
}

async function isRunning(mac: Terminal, pid: number): Promise<boolean> {
  return /^[^Z]/.test(await mac.run(`ps -o stat= -p ${pid} || true`))
}

describe('on a Mac', needs('root', 'bubblewrap', 'ps'), () => {
  test("the README's start, join and publish work, and a killed peer serves again although its host hangs", async () => {
    const mac = await startImitatedMac()
    await mac.run(`cd ${cloneOnMac}`)
    await runShownCommands(mac, steps)
    const status = await mac.run('instar status --data /tmp/try/ada --json')
    expect(JSON.parse(status)).toMatchObject({ floor: 2 })
    expect(status).toContain('bubblewrap needs Linux')

    const hosts = (await mac.run('ls /tmp/try/ada/hosts')).trim().split('\n').map(Number)
    await mac.run(`kill -STOP ${hosts.join(' ')}`)
    await killParent(mac, hosts[0]!)
    expect(await isRunning(mac, hosts[0]!)).toBe(true)
    await startPeer(mac)
    expect(await isRunning(mac, hosts[0]!)).toBe(false)
  })

  test("a killed peer's program gives up its port when the peer starts again", async () => {
    const mac = await startImitatedMac()
    const server = `require("http").createServer((_, response) => response.end(\`\${process.pid}\`)).listen(process.argv[2], "127.0.0.1")`
    await mac.run(`mkdir /tmp/app && echo '${server}' > /tmp/app/server.cjs`)
    await mac.run(
      `instar network create --program /tmp/app --data /tmp/try/ada --keys /tmp/try/keys --no-passphrase -- ${cloneOnMac}/node_modules/.bin/node server.cjs {port}`
    )
    const first = Number(await startPeer(mac, '--allow-programs'))
    await killParent(mac, first)
    expect(await isRunning(mac, first)).toBe(true)
    expect(Number(await startPeer(mac))).not.toBe(first)
    expect(await isRunning(mac, first)).toBe(false)
  })
})
