import { writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { createBusyboxLayer, writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { findDescendantPid } from '../fixtures/processes.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

/** The web process serves a file that `setup` writes at each start. The check of the worker finds it by its name. */
const compose = (release: number): string => `
services:
  web:
    image: ./busybox
    command: [httpd, -f, -p, '80', -h, /site]
    ports: ['8080:80']
    volumes: ['site:/site:ro']
    depends_on: { setup: { condition: service_completed_successfully } }
  setup:
    image: ./busybox
    command: [sh, -c, 'echo -n ${release} >> /site/starts']
    volumes: ['site:/site']
  worker:
    image: ./busybox
    command: [sh, -c, 'echo worker ${release} waits; exec httpd -f -p 9000 -h /etc']
    healthcheck: { test: [CMD, wget, -q, -O, /dev/null, 'http://worker:9000/group'] }
volumes:
  site:
`

test(
  'a crashed worker restarts alone, and a frozen one fails the trial of its stack by name',
  { ...needs('bubblewrap', 'pasta', 'busybox', 'docker-compose'), timeout: 300_000 },
  async () => {
    const author = await AuthorWorkspace.with({ 'compose.yaml': compose(1) })
    await writeImage(author.path('busybox'), { layers: [createBusyboxLayer()], config: { Env: ['PATH=/bin'] } })
    await author.succeed('network create --no-passphrase --program compose.yaml')
    const peer = author.network.addPeer('first')
    await startAsOrdinaryUser(peer, { words: ['--http', '0'] })
    const web = () => findDescendantPid(peer.pid!, 'httpd -f -p 80 ')
    const worker = () => findDescendantPid(peer.pid!, 'httpd -f -p 9000 ')
    expect(await fetchJson(peer, '/starts')).toBe(1)

    // The crash comes first, because a rollback is followed by another switch. That switch can restart the worker without counting a crash.
    const before = { web: await web(), worker: await worker() }
    process.kill(before.worker!, 'SIGKILL')
    await expect.poll(worker, { timeout: 60_000 }).toSatisfy(pid => pid !== undefined && pid !== before.worker)
    expect([await web(), await fetchJson(peer, '/starts')]).toEqual([before.web, 1])
    expect(await author.succeed('why')).toContain('the process worker of version 1 ended: SIGKILL')

    await writeFile(author.path('compose.yaml'), compose(2))
    const failure = author.fail(1, 'release compose.yaml --yes --stable 1h')
    await peer.until('tries version 2', ({ running }) => running.version === 2, 120_000)
    expect(await fetchJson(peer, '/starts')).toBe(12)
    process.kill((await worker())!, 'SIGSTOP')
    expect(await failure).toMatch(/missed 3 probes.*process worker/s)
    await peer.until('has rolled back', ({ running }) => running.version === 1)
    expect(await fetchJson(peer, '/starts')).toBe(11)
    expect(await author.succeed('why')).toMatch(/the process worker of v2 failed .*\n {2}worker 2 waits/)
    expect(await author.succeed('log worker')).toContain('worker | worker 2 waits')
  }
)
