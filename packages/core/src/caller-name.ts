// The peer learns who calls from the connection and the credential. The host gets only a name, under which it stores sessions, timers and
// bans. This file writes and reads those names.

/** Who makes a call. `token` is the name of a token. */
export type CallerIdentity =
  | { readonly kind: 'member'; readonly peer: string }
  | { readonly kind: 'client'; readonly peer: string; readonly token?: string }
  | { readonly kind: 'http'; readonly token: string }
  | { readonly kind: 'http'; readonly member: string }
  | { readonly kind: 'http'; readonly listener: 'local' | 'public' }

/** Returns the name of a caller. Clients that share a token have different names, except over HTTP. */
export function toCallerName(caller: CallerIdentity): string {
  switch (caller.kind) {
    case 'member':
      return caller.peer
    case 'client':
      return caller.token === undefined ? `public:${caller.peer}` : `token:${caller.token}:${caller.peer}`
    case 'http':
      if ('member' in caller) return `http:member:${caller.member}`
      return 'token' in caller ? `http:token:${caller.token}` : `http:(${caller.listener})`
  }
}

/** Whether the caller with this name calls over HTTP. */
export function isHttpCaller(name: string): boolean {
  return name.startsWith('http:')
}

/** Whether this name stands for all HTTP callers without a token. */
export function isAnonymousCaller(name: string): boolean {
  return name.startsWith('http:(')
}

/** Returns the name under which the service sees a caller. All clients of one token are `token:<name>`, over HTTP and over libp2p. A member's program has the id of its peer. */
export function shownCaller(name: string): string {
  return /^(?:http:)?(token:[^:]+)/.exec(name)?.[1] ?? name.replace(/^http:member:/, '')
}

/** Whether people know this caller by a token or a listener, and not by a peer id. */
export function isNamedCaller(name: string): boolean {
  return isHttpCaller(shownCaller(name)) || shownCaller(name).startsWith('token:')
}
