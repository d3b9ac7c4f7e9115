import type { GossipFrame } from '@instar/rpc'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import {
  computeGossipMessageId,
  GossipLink,
  setGossipPriority,
  type GossipPriority
} from '../../src/overlay/gossip-link.js'
import { gossipLimits } from '../../src/overlay/limits.js'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const topic = 'topic'
const toFrame = (data: Uint8Array): GossipFrame => ({ subscriptions: [], messages: [{ topic, data }] })
const toOffer = (...texts: string[]): GossipFrame => {
  const messageIDs = texts.map(text => Buffer.from(computeGossipMessageId(topic, Buffer.from(text)), 'latin1'))
  return { subscriptions: [], messages: [], control: { ihave: [{ messageIDs }] } }
}

function createLink() {
  const stream = { writableNeedsDrain: false, writeStatus: 'writable' as 'writable' | 'closed' }
  const frames: GossipFrame[] = []
  const link = new GossipLink(stream, frame => frames.push(frame) > 0)
  const send = (text: string, priority: GossipPriority = 'routine'): void => {
    const data = Buffer.from(text)
    setGossipPriority(data, priority)
    link.send(toFrame(data))
  }
  const sent = () => frames.flatMap(({ messages }) => messages.map(({ data }) => String(data).trim()))
  return { stream, frames, link, send, sent }
}

test('a quiet link sends at once, and a busy link sends batches in order', () => {
  const { frames, send, sent } = createLink()
  const texts = Array.from({ length: 100 }, (_, i) => `${i}`)
  for (const text of texts) send(text)
  expect(sent()).toEqual(texts.slice(0, 16))
  vi.advanceTimersByTime(250)
  expect([frames.length, sent()]).toEqual([17, texts])
})

test('a full batch does not wait', () => {
  const { send, sent } = createLink()
  for (let i = 0; i < 100; i++) send(`${i}`.padEnd(1024))
  expect(sent()).toHaveLength(16 + 64)
})

test('a halt and a failure report pass the backlog of a slow neighbour, and a full queue drops neither', () => {
  const { stream, send, sent } = createLink()
  stream.writableNeedsDrain = true
  send('early failure', 'report')
  for (let i = 0; i < 10_000; i++) send(`${i}`.padEnd(1024))
  send('late failure', 'report')
  send('halt', 'immediate')
  vi.advanceTimersByTime(1000)
  expect(sent()).toEqual(['halt'])
  stream.writableNeedsDrain = false
  vi.advanceTimersByTime(250)
  expect([...sent().slice(1, 3), sent().at(-1)]).toEqual(['early failure', 'late failure', '9999'])
  expect(sent()).toHaveLength(gossipLimits.unsentBytesMax / 1024 + 2)
})

test('a link leaves out the messages and offers that its neighbour has', () => {
  const { stream, frames, link, send, sent } = createLink()
  stream.writableNeedsDrain = true
  for (const text of ['sent', 'offered', 'new']) send(text)
  link.noteReceived(toFrame(Buffer.from('sent')))
  link.noteReceived(toOffer('offered'))
  link.send(toOffer('sent'))
  link.send(toOffer('offered', 'new'))
  expect(frames).toEqual([toOffer('new')])
  stream.writableNeedsDrain = false
  vi.advanceTimersByTime(250)
  expect(sent()).toEqual(['new'])
})

test('a link ends with its stream', () => {
  const { stream, send } = createLink()
  stream.writableNeedsDrain = true
  send('waits')
  stream.writeStatus = 'closed'
  vi.advanceTimersByTime(250)
  expect(vi.getTimerCount()).toBe(0)
})
