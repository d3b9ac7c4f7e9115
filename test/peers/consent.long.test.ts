import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/** Each start prints a line, which the peer copies to its log. */
const server = (release: string): string => `
import { createServer } from 'node:http'
console.log('${release}' + ' has started')
createServer((_, response) => response.end('"${release}"')).listen(Number(process.argv[2]), '127.0.0.1')`

/** Starts a webhook, and returns the recipe of the docs with its address. */
async function startWebhook() {
  const events: string[] = []
  const ids = new Set<string>()
  const webhook = createServer((request, response) => {
    void json(request).then(body => {
      const { id, event, version, text } = body as { id: string; event: string; version?: number; text: string }
      if (!ids.has(id)) events.push(`${event} ${version ?? text}`)
      ids.add(id)
      response.end()
    })
  })
  onTestFinished(() => void webhook.close())
  await once(webhook.listen(0, '127.0.0.1'), 'listening')
  const page = readFileSync(join(import.meta.dirname, '../../docs/operating/monitoring.md'), 'utf8')
  const recipe = /--set notify='(.+) https:\S+'/.exec(page)![1]!
  return { events, notify: `notify=${recipe} http://127.0.0.1:${(webhook.address() as AddressInfo).port}/` }
}

test('a peer that asks runs nothing until it is answered, and sends its events', needs('curl'), async () => {
  const author = await AuthorWorkspace.with({
    'one/main.mjs': server('one'),
    'two/main.mjs': server('two'),
    'bad/main.mjs': 'process.exit(1)'
  })
  const { events, notify } = await startWebhook()
  const [vendor] = await author.start('--program one -- {node} main.mjs {port}', 1)
  const customer = author.network.addPeer('customer')
  const settings = ['policy.ask=true', 'timing.lookEveryMs=500', notify].flatMap(each => ['--set', each])
  await customer.start({ words: ['--http', '0', '--allow-programs', ...settings] })
  await vendor.until('sees the customer serve', ({ peers }) => peers[0]?.served !== undefined)
  const there = `--data ${customer.dataDirectory}`
  const eagerly = `${quickReleaseOptions} --schedule eager`
  const hasStartedTwo = () => readFileSync(join(customer.dataDirectory, 'log'), 'utf8').includes('two has started')
  const releaseEvents = () => events.filter(each => !each.startsWith('problem'))

  const released = await author.succeed(`release two ${eagerly} --title Two --notes Faster.\n\u001b[1mBold`)
  expect(released).toMatch(/its operator's approval[^]*committed at 1 of 2 live peers[^]*waits for approval at peer-2/)
  expect(released).toMatch(/at once +peer-1\n/)
  await expect.poll(releaseEvents, { timeout: 30_000 }).toEqual(['waits 2'])
  await customer.stop()
  await customer.start()
  const shown = await author.succeed(`status ${there}`)
  expect(shown).toMatch(
    /title +\| Two\n +notes +\| Faster\.\n +\| \[1mBold\n +pause +not measured yet.*\n +rollback +to the state before/
  )
  expect([await fetchJson(vendor, '/'), await fetchJson(customer, '/'), hasStartedTwo()]).toEqual(['two', 'one', false])

  await expect(customer.control.approve(2, { chainId: 'another' })).rejects.toThrow('no longer waits')
  expect((await author.run(`peer approve 2 ${there}`, 'n')).code).not.toBe(0)
  expect(await author.succeed(`peer approve 2 ${there}`, 'y')).toContain('rollback')
  await vendor.until('sees the commit', ({ peers }) => peers[0]?.floor === 2)
  expect([await fetchJson(customer, '/'), hasStartedTwo()]).toEqual(['two', true])

  expect(await author.succeed(`revert --on current ${eagerly}`)).toContain('waits for approval')
  expect([await fetchJson(vendor, '/'), await fetchJson(customer, '/')]).toEqual(['one', 'two'])
  await expect
    .poll(() => events, { timeout: 30_000 })
    .toContainEqual(expect.stringMatching(/^problemBegan Version 2 is halted/))
  await author.succeed(`peer approve 3 ${there}`)
  await customer.until('has reverted', ({ floor }) => floor === 3)
  await expect
    .poll(() => events, { timeout: 30_000 })
    .toContainEqual(expect.stringMatching(/^problemEnded .*Version 2 is halted/))

  await author.succeed('peer policy hold unload')
  await author.succeed(`release bad ${eagerly} --no-wait`)
  await customer.until('asks', ({ versions }) => versions.at(-1)?.approval !== undefined)
  await author.succeed(`peer approve 4 ${there}`)
  await expect
    .poll(releaseEvents, { timeout: 60_000 })
    .toEqual(['waits 2', 'committed 2', 'waits 3', 'committed 3', 'waits 4', 'failed 4'])
})
