import { EventEmitter, once } from 'node:events'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import {
  needsClusters,
  releaseExample,
  startCluster,
  untilAllMembersUp,
  watchMembers
} from '../fixtures/clusters/cluster.js'

interface Reply {
  readonly error?: object
  readonly seq?: number
  readonly message?: { readonly data: string }
}

/** Returns a function that sends requests in the text protocol of NATS. It gives undefined for an error, or if no answer comes. */
function clientAt(port: number): (subject: string, body: unknown) => Promise<Reply | undefined> {
  const replies = new EventEmitter()
  const open = () => {
    const opened = connect({ port, host: '127.0.0.1', noDelay: true })
    opened.write(`CONNECT {"verbose":false}\r\nSUB inbox.${port}.* 1\r\n`)
    let inbox = ''
    createInterface(opened)
      .on('error', () => opened.destroy())
      .on('line', line => {
        if (line === 'PING') opened.write('PONG\r\n')
        else if (line.startsWith('MSG ')) inbox = line.split(' ')[1]!
        else if (line.startsWith('{')) replies.emit(inbox, JSON.parse(line))
      })
    return opened.on('error', () => opened.destroy())
  }
  let socket = open()
  onTestFinished(() => void socket.destroy())
  return async (subject, body) => {
    if (!socket.writable) socket = open()
    const [inbox, text] = [`inbox.${port}.${randomUUID()}`, JSON.stringify(body)]
    socket.write(`PUB ${subject} ${inbox} ${text.length}\r\n${text}\r\n`)
    const [reply] = (await once(replies, inbox, { signal: AbortSignal.timeout(1000) }).catch(() => [])) as [Reply?]
    return reply?.error === undefined ? reply : undefined
  }
}

it('three members of NATS upgrade one at a time with `caughtUp`, and lose no message', needsClusters, async () => {
  const members = await startCluster({
    example: 'nats',
    values: (ip, all) => ({
      NATS_NAME: `n${all.indexOf(ip)}`,
      NATS_ROUTES: all.map(each => `nats://${each}:6222`).join()
    })
  })
  const clients = await Promise.all(members.map(async ({ machine }) => clientAt(await machine.forward(4222))))
  const patiently = { timeout: 120_000 }
  await expect
    .poll(() => clients[0]!('$JS.API.STREAM.CREATE.log', { name: 'log', num_replicas: 3 }), patiently)
    .toBeDefined()
  const acknowledged: Array<{ seq: number; value: number }> = []
  const stop = new AbortController()
  onTestFinished(() => stop.abort())
  const writing = (async () => {
    for (let value = 0; !stop.signal.aborted; value++) {
      const [reply] = await Promise.all([clients[value % 3]!('log', value), delay(20)])
      if (reply?.seq !== undefined) acknowledged.push({ seq: reply.seq, value })
    }
  })()
  const watch = watchMembers(members, 6222)

  await expect.poll(() => acknowledged.length, patiently).toBeGreaterThan(100)
  await releaseExample(members[0], 'nats/v2')
  for (const member of members) await member.until('has committed', ({ floor }) => floor === 2, 300_000)
  await untilAllMembersUp(members[0])
  await expect.poll(() => acknowledged.length, patiently).toBeGreaterThan(acknowledged.length + 20)
  stop.abort()
  await writing

  expect(watch.upMin).toBe(2)
  for (const { seq, value } of acknowledged)
    await expect
      .poll(() => clients[seq % 3]!('$JS.API.STREAM.MSG.GET.log', { seq }), patiently)
      .toMatchObject({ message: { data: btoa(String(value)) } })
  for (const { httpUrl } of members) {
    const read = async (path: string) =>
      (await (await fetch(httpUrl + path)).json()) as { version: string; messages: number }
    expect((await read('/varz')).version).toMatch(/^2\.10\./)
    expect((await read('/jsz')).messages).toBeGreaterThanOrEqual(acknowledged.at(-1)!.seq)
  }
  console.info(`NATS: ${acknowledged.length} messages`)
})
