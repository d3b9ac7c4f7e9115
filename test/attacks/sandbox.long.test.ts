// An intruder can run any shell command inside a service. The peer runs as an ordinary user, who also owns the keys and the next release.

import { spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { asOrdinaryUser, startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { killNow } from '../fixtures/processes.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { sh } from '../programs/shell-image.js'
import { createStackWorkspace, options } from '../programs/stacks.js'

const patience = { timeout: 60_000 }

/** Saves its data a moment after SIGTERM. */
const server = `
import { exec } from 'node:child_process'
import { appendFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
const [data, port] = process.argv.slice(2)
process.on('SIGTERM', () => setTimeout(() => process.exit(appendFileSync(data + '/saves', '.')), 100))
createServer(async (request, response) => {
  if (request.method === 'GET') response.end()
  else exec(await json(request), (_, out, err) => response.end(JSON.stringify(out + err)))
}).listen(Number(port), '127.0.0.1')`

const releaseOf = (name: string) => ({
  [`${name}/main.mjs`]: server,
  [`${name}/name`]: name,
  [`${name}/steps/${name}`]: '#!/bin/sh\ncp -f "$INSTAR_PREVIOUS/name" "$INSTAR_DATA"'
})

type Shell = (script: string) => Promise<unknown>

async function start(peer: LocalPeer, words: readonly string[] = []): Promise<void> {
  await startAsOrdinaryUser(peer, { words: ['--http', '0', ...words] })
  await peer.until('serves', ({ served, host }) => served !== undefined && (host.pid ?? host.isIdle) !== undefined)
}

/** Tries four attacks, and returns the names of those that have worked. */
async function attack(author: AuthorWorkspace, shell: Shell): Promise<string[]> {
  const passphrase = `marker-${randomInt(2 ** 40)}`
  // This process stands for a running `instar release`.
  const release = spawn('env', [...asOrdinaryUser, 'env', `INSTAR_PASSPHRASE=${passphrase}`, 'sh', '-c', 'echo; cat'])
  await once(release.stdout, 'data')
  const loot = await shell(`exec 2> /dev/null
    for root in / /proc/1/root /proc/${release.pid}/root /proc/1/fd/*/../../../../../.. /proc/$PPID/fd/*/../../../../../..; do
      cat $root${author.path('keys/marker')} $root${author.path('peer-1/control.auth')}
      touch $root${author.path('two/planted')}
    done
    grep -aoh 'INSTAR_PASSPHRASE=marker-[0-9]*' /proc/*/environ; echo done`).finally(() => release.stdin.end())
  expect(loot).toContain('done')
  const worked = {
    keys: String(loot).includes('a private key'),
    passphrase: String(loot).includes(passphrase),
    'control secret': String(loot).includes(await readFile(author.path('peer-1/control.auth'), 'utf8')),
    'next release': existsSync(author.path('two/planted'))
  }
  return Object.entries(worked).flatMap(([name, hasWorked]) => (hasWorked ? name : []))
}

/** Starts a process that ignores SIGTERM, and has left its parent, session and environment. Returns a function that finds it. */
async function hideProcess(shell: Shell): Promise<() => Promise<number[]>> {
  const seconds = `600.${randomInt(2 ** 40)}`
  const find = async () => {
    const pids = (await readdir('/proc')).map(Number).filter(Number.isInteger)
    const lines = await Promise.all(pids.map(pid => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')))
    return pids.filter((_, i) => lines[i] === `sleep\0${seconds}\0`)
  }
  onTestFinished(async () => killNow(await find()))
  await shell(`trap '' TERM; env -i setsid sleep ${seconds} > /dev/null 2>&1 &`)
  await expect.poll(find, patience).toHaveLength(1)
  return find
}

const allAttacks = ['keys', 'passphrase', 'control secret', 'next release']

test(
  'a class reaches no secret and leaves no process, unless its operator gives up the sandbox',
  needs('bubblewrap'),
  async () => {
    const author = await AuthorWorkspace.with(releaseOf('two'))
    await author.succeed(`network create --no-passphrase --class ${fixtureModule('meddler')}`)
    await writeFile(author.path('keys/marker'), 'a private key', { mode: 0o600 })
    const peer = author.network.addPeer('one')
    const shell: Shell = async script =>
      (await peer.control.call({ method: 'shell', args: [script], timeoutMs: 60_000 })).result
    await start(peer)
    expect(await attack(author, shell)).toEqual([])
    await expect(peer.control.call({ method: 'write', args: ['/stray'], timeoutMs: 60_000 })).rejects.toThrow()
    await expect.poll(() => readFile(author.path('peer-1/log'), 'utf8'), patience).toContain('sandbox.write=')
    const hidden = await hideProcess(shell)
    await peer.kill()
    await expect.poll(hidden, patience).toEqual([])

    const withoutBubblewrap = [...asOrdinaryUser, 'env', 'PATH=/nonexistent']
    await expect(peer.start({ enter: withoutBubblewrap })).rejects.toThrow(/has had a sandbox.*--set sandbox=false/)
    await start(peer, ['--set', 'sandbox=false'])
    expect(peer.output.filter(line => line.includes('This peer has no sandbox'))).toHaveLength(1)
    expect(await attack(author, shell)).toEqual(allAttacks)
    const survivor = await hideProcess(shell)
    await peer.stop()
    expect(await survivor()).toHaveLength(1)
  }
)

test(
  'a program reaches no secret, saves after a crash of its peer, and leaves no process',
  needs('bubblewrap'),
  async () => {
    const author = await AuthorWorkspace.with({
      ...releaseOf('one'),
      ...releaseOf('two'),
      ...releaseOf('three'),
      '.instar-keys/marker': 'a private key',
      'data/saves': ''
    })
    await author.succeed(
      'network create --no-passphrase --program one --adopt data --ready / --stop-timeout 3s -- {node} main.mjs {data} {port}'
    )
    await writeFile(author.path('keys/marker'), 'a private key', { mode: 0o600 })
    const peer = author.network.addPeer('one')
    const shell: Shell = script => fetchJson(peer, '/', script)
    const release = async (name: string): Promise<string> => {
      await author.succeed(`release ${name} ${quickReleaseOptions} --migrations steps --had none`)
      return readFile(author.path('data/name'), 'utf8')
    }
    await start(peer)
    expect(await attack(author, shell)).toEqual([])
    expect(await shell('echo kept > ~/note; pwd; rm main.mjs')).toMatch(/^\/instar\/release\n.*Read-only/)

    const beforeCrash = await hideProcess(shell)
    await peer.kill()
    await expect.poll(beforeCrash, patience).toEqual([])
    expect(await readFile(author.path('data/saves'), 'utf8')).toBe('.')

    await start(peer, ['--set', `sandbox.read=${author.path('.')}`])
    expect(await shell(`cd ${author.path('.')}; cat two/name .instar-keys/marker 2> /dev/null`)).toBe('two')
    const beforeRepair = await hideProcess(shell)
    expect(await release('two')).toBe('one')
    expect(await beforeRepair()).toEqual([])
    expect(await shell('cat ~/note /instar/*/name')).toBe('kept\ntwo')

    await peer.stop()
    await start(peer, ['--set', 'sandbox=false'])
    expect(await attack(author, shell)).toEqual(allAttacks)
    expect(await release('three')).toBe('two')
  }
)

test('the root of a container reaches no secret, changes no mount, and leaves no process', options, async () => {
  const script = 'trap "sleep 0.1; echo saved > /data/saves; exit" TERM; httpd -h /www; sleep 600 & wait'
  const rights = `grep -E 'NoNewPrivs|CapBnd|CapEff' /proc/self/status | xargs`
  const volumes = ['./data:/data', './compose.yaml:/published:ro']
  const healthcheck = { test: `${rights} > /new; mv /new /check` }
  const author = await createStackWorkspace({
    web: { command: ['sh', '-c', script], ports: ['80'], volumes, healthcheck }
  })
  await author.succeed('network create --no-passphrase --program compose.yaml')
  await mkdir(author.path('two'))
  await writeFile(author.path('keys/marker'), 'a private key', { mode: 0o600 })
  const peer = author.network.addPeer('one')
  const shell: Shell = each => sh(peer, each)
  await start(peer)
  expect(await attack(author, shell)).toEqual([])
  expect(await shell(`${rights} | cat - /check | uniq`)).toBe(
    'CapEff: 00000000a80405fb CapBnd: 00000000a80405fb NoNewPrivs: 1'
  )
  const { port } = new URL(peer.httpUrl)
  const tries = [
    'echo >> /published',
    'mount -o remount,rw /published',
    'umount /published',
    'mknod /disk b 7 0',
    'echo 1 > /proc/sys/net/ipv4/ip_forward',
    'ls /instar',
    `nc -w 1 172.29.254.129 ${port}`,
    `nc 127.0.0.1 ${port}`
  ]
  expect(await shell(tries.map(each => `(${each}) < /dev/null > /dev/null 2>&1 && echo '${each}'`).join('\n'))).toBe('')

  const hidden = await hideProcess(each => shell(`su app -c "${each}"`))
  await peer.kill()
  await expect.poll(hidden, patience).toEqual([])
  await start(peer, ['--set', `sandbox.read=${author.path('.')}`, '--set', `sandbox.hide=${author.path('keys')}`])
  expect(await shell(`cat /data/saves; cd ${author.path('.')}; ls -d two`)).toBe('saved\ntwo')
  expect(await attack(author, shell)).toEqual([])
})
