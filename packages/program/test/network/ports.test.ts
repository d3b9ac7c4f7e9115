import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readProc } from '@instar/sandbox'
import { expect, it, onTestFinished } from 'vitest'
import { PortAllocator } from '../../src/network/ports.js'

/** All peers of these tests start their search at the same port. */
const nowMs = Date.now() + 60_000

async function start(path?: string): Promise<PortAllocator> {
  const ports = new PortAllocator(path, () => nowMs)
  onTestFinished(() => ports.stop())
  await ports.start()
  return ports
}

async function newFile(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-ports-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  return join(folder, 'ports.json')
}

const portOf = async (ports: PortAllocator) => (await ports.bind({}, {}))[0]!.port

it('gives peers different ports outside the ephemeral range, although no program listens', async () => {
  const ports = await Promise.all(Array.from({ length: 8 }, () => start().then(portOf)))
  expect(new Set(ports).size).toBe(8)
  const [low, high] = (readProc('sys/net/ipv4/ip_local_port_range') || '49152\t65535').split('\t').map(Number)
  expect(ports.filter(port => port >= low! && port <= high!)).toEqual([])
})

it('claims its stored ports again after a restart', async () => {
  const path = await newFile()
  const first = await start(path)
  const port = await portOf(first)
  first.stop()
  const again = await start(path)
  expect(await portOf(await start())).not.toBe(port)
  expect(await portOf(again)).toBe(port)
})

it('refuses a damaged file', async () => {
  const path = await newFile()
  await writeFile(path, '{"port":')
  await expect(start(path)).rejects.toThrow('delete it to get new ports')
})

it("prefers the operator's port to the author's, and moves only a direct endpoint to its binding", async () => {
  const endpoints = {
    a: { kind: 'http', port: 1 },
    b: { kind: 'tcp', port: 2 },
    c: { kind: 'direct', port: 3 }
  } as const
  const values = { 'endpoint.a': 'public:0.0.0.0:10', 'port.b': '20', 'endpoint.c': '[::]:30' }
  expect(await new PortAllocator().bind({ endpoints }, values)).toMatchObject([
    { host: '127.0.0.1', port: 1, binding: { host: '0.0.0.0', port: 10, isPublic: true } },
    { host: '127.0.0.1', port: 20 },
    { host: '::', port: 30 }
  ])
})
