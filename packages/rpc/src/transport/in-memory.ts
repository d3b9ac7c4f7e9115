import type { FrameTransport, TransportEvents } from './frame-transport.js'

/** Returns two connected transports within one process. They have no backpressure, so their users must limit what they send. */
export function createTransportPair(): readonly [FrameTransport, FrameTransport] {
  const listeners: Array<TransportEvents | undefined> = []
  const end = (): void => {
    for (const each of listeners.splice(0)) each?.end()
  }
  const endOf = (own: number): FrameTransport => ({
    listen: events => void (listeners[own] = events),
    send(pieces) {
      queueMicrotask(() => {
        for (const piece of pieces) listeners[1 - own]?.data(piece)
      })
      return true
    },
    pause: () => undefined,
    resume: () => undefined,
    close: () => Promise.resolve().then(end),
    abort: () => queueMicrotask(end)
  })
  return [endOf(0), endOf(1)]
}
