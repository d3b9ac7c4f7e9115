import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { needsClusters, release, startCluster, untilAllUp, watchMembers } from '../fixtures/clusters/cluster.js'

interface Reply {
  readonly error?: object
  readonly seq?: number
  readonly message?: { readonly data: string }
}

/** Sends one request in the text protocol of NATS. Returns undefined if the member gives no answer, or an error. */
async function request(port: number, subject: string, body: unknown): Promise<Reply | undefined> {
  const socket = connect({ port, host: '127.0.0.1', signal: AbortSignal.timeout(2000) })
  const [inbox, text] = [`inbox.${randomUUID()}`, JSON.stringify(body)]
  socket.write(`CONNECT {"verbose":false}\r\nSUB ${inbox} 1\r\nPUB ${subject} ${inbox} ${text.length}\r\n${text}\r\n`)
  try {
    for await (const line of createInterface(socket)) {
      const reply = line.startsWith('{') ? (JSON.parse(line) as Reply) : undefined
      if (reply !== undefined) return reply.error === undefined ? reply : undefined
    }
  } catch {
    // The member is restarting, and the caller tries another.
  } finally {
    socket.destroy()
  }
  return undefined
}

it('three members of NATS upgrade one at a time with `caughtUp`, and lose no message', needsClusters, async () => {
  const members = await startCluster({
    example: 'nats',
    values: (ip, all) => ({
      NATS_NAME: `n${all.indexOf(ip)}`,
      NATS_ROUTES: all.map(each => `nats://${each}:6222`).join()
    })
  })
  const ports = await Promise.all(members.map(({ machine }) => machine.forward(4222)))
  const patiently = { timeout: 120_000 }
  await expect
    .poll(() => request(ports[0]!, '$JS.API.STREAM.CREATE.log', { name: 'log', num_replicas: 3 }), patiently)
    .toBeDefined()
  const acknowledged: Array<{ seq: number; value: number }> = []
  const stop = new AbortController()
  onTestFinished(() => stop.abort())
  const writing = (async () => {
    for (let value = 0; !stop.signal.aborted; value++) {
      const [reply] = await Promise.all([request(ports[value % 3]!, 'log', value), delay(20)])
      if (reply?.seq !== undefined) acknowledged.push({ seq: reply.seq, value })
    }
  })()
  const watch = watchMembers(members, 6222)

  await expect.poll(() => acknowledged.length, patiently).toBeGreaterThan(100)
  await release(members[0], 'nats/v2')
  for (const member of members) await member.until('has committed', ({ floor }) => floor === 2, 300_000)
  await untilAllUp(members[0])
  await expect.poll(() => acknowledged.length, patiently).toBeGreaterThan(acknowledged.length + 20)
  stop.abort()
  await writing

  expect(watch.upMin).toBe(2)
  for (const { seq, value } of acknowledged)
    await expect
      .poll(() => request(ports[seq % 3]!, '$JS.API.STREAM.MSG.GET.log', { seq }), patiently)
      .toMatchObject({ message: { data: btoa(String(value)) } })
  for (const { httpUrl } of members) {
    const read = async (path: string) =>
      (await (await fetch(httpUrl + path)).json()) as { version: string; messages: number }
    expect((await read('/varz')).version).toMatch(/^2\.10\./)
    expect((await read('/jsz')).messages).toBeGreaterThanOrEqual(acknowledged.at(-1)!.seq)
  }
  console.info(`NATS: ${acknowledged.length} messages`)
})
