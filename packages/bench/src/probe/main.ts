// Node loads this module into a real peer, before the peer's own code. The module serves the measurement requests of `PeerUsageProbe`. So
// every build is measured in the same way, and no build needs its own counters for the benchmarks.

import { subscribe } from 'node:diagnostics_channel'
import { rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { Session } from 'node:inspector/promises'
import type { Socket } from 'node:net'
import { isMainThread } from 'node:worker_threads'
import type { PeerResourceUsage, PeerUsageProbeInit } from './probe.js'

interface YamuxStream {
  readonly protocol?: string
  sendData: (this: YamuxStream, data: unknown) => { readonly sentBytes: number }
}

const samplingIntervalUs = 4000
const gossipProtocol = '/instar/gossip/1'
const gossip = { gossipBytes: 0, gossipWrites: 0 }
const sockets: Socket[] = []
const inspector = new Session()

// The peer's child processes must not load the probe.
delete process.env['NODE_OPTIONS']
if (isMainThread) await serve(JSON.parse(process.env['BENCH_PROBE'] ?? '') as PeerUsageProbeInit)

async function serve({ socketPath, port, isProfiled }: PeerUsageProbeInit): Promise<void> {
  installGossipCounter()
  subscribe('net.server.socket', message => {
    const { socket } = message as { socket: Socket }
    if (port !== undefined && socket.localPort === port) sockets.push(socket)
  })
  if (isProfiled === true) {
    inspector.connect()
    await inspector.post('Profiler.enable')
    await inspector.post('Profiler.setSamplingInterval', { interval: samplingIntervalUs })
    await inspector.post('Profiler.start')
  }
  rmSync(socketPath, { force: true })
  const server = createServer(({ url }, response) => {
    if (url === '/usage') response.end(JSON.stringify(measureUsage()))
    else void takeProfile().then(profile => response.end(JSON.stringify(profile)))
  })
  server.listen(socketPath).unref()
}

function measureUsage(): PeerResourceUsage {
  const { user, system } = process.cpuUsage()
  return {
    ...gossip,
    cpuMs: (user + system) / 1000,
    receivedBytes: sockets.reduce((sum, each) => sum + each.bytesRead, 0),
    sentBytes: sockets.reduce((sum, each) => sum + each.bytesWritten, 0),
    residentBytes: process.memoryUsage.rss()
  }
}

async function takeProfile(): Promise<object> {
  const { profile } = await inspector.post('Profiler.stop')
  await inspector.post('Profiler.start')
  return profile
}

/**
 * Patches Yamux's stream class to count the bytes of gossip. The peer's bundle does not export that class, so this function finds the class
 * when the first stream gets an event listener.
 */
function installGossipCounter(): void {
  const targets: { addEventListener: EventTarget['addEventListener'] } = EventTarget.prototype
  const { addEventListener } = targets
  targets.addEventListener = function (this: object, ...args) {
    addEventListener.apply(this, args)
    if (!('sendWindowUpdate' in this)) return
    targets.addEventListener = addEventListener
    const streams = Object.getPrototypeOf(this) as YamuxStream
    const { sendData } = streams
    streams.sendData = function (data) {
      const result = sendData.call(this, data)
      if (this.protocol === gossipProtocol) {
        gossip.gossipBytes += result.sentBytes
        gossip.gossipWrites++
      }
      return result
    }
  }
}
