import { InstarError, messageOf } from '@instar/formats'

/** The error for a peer or address that could not be reached. */
export function createUnreachableError(what: string, thrown: unknown): InstarError {
  return new InstarError('Unreachable', `No connection to ${what}: ${messageOf(thrown)}.`, { cause: thrown })
}

/** Converts a failure to listen into an InstarError that names the address and the remedy. */
export function toListenError(listen: readonly string[], thrown: unknown): InstarError {
  const text = messageOf(thrown, 2000)
  const address = listen.find(each => text.includes(each)) ?? listen.join(', ')
  if (/EADDRINUSE/.test(text)) {
    return new InstarError(
      'PortInUse',
      `Another program listens on ${address} already: stop it, or give this peer another port (0 picks a free one).`,
      { detail: { address }, cause: thrown }
    )
  }
  const why = explainListenFailure(text) ?? `${text}.`
  return new InstarError('BadConfig', `The peer cannot listen on ${address}: ${why}`, {
    detail: { address },
    cause: thrown
  })
}

/** Explains an error of the operating system, and says what to do about it. Undefined if the error is unknown. */
function explainListenFailure(text: string): string | undefined {
  if (text.includes('EACCES'))
    return 'this user may not use a port below 1024. Give a higher port, or allow it (AmbientCapabilities=CAP_NET_BIND_SERVICE in a systemd unit).'
  if (text.includes('EADDRNOTAVAIL'))
    return 'this machine does not have that IP address. Listen on 0.0.0.0, and name an address that a router or a proxy forwards with --announce.'
  if (/ENOTFOUND|EAI_AGAIN/.test(text)) return 'its name does not resolve. Give an IP address.'
  return undefined
}
