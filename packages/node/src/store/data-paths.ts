import { join } from 'node:path'

/** The paths inside the data directory of a peer. */
export interface DataPaths {
  readonly root: string
  readonly identityKey: string
  readonly config: string
  /** The values of `instar config set`, which can be secrets. */
  readonly serviceConfig: string
  readonly store: string
  readonly journal: string
  readonly bundles: string
  readonly state: string
  /** The Idempotency-Keys of HTTP callers, with their answers. */
  readonly httpKeys: string
  readonly log: string
  readonly audit: string
  /** The list of host processes that may still be running. */
  readonly hosts: string
  /** The list of programs and migrations that may still be running. */
  readonly commands: string
  /** The temporary folders of rehearsals. They are deleted at each start. */
  readonly scratch: string
  /** Data that `instar peer reset` has moved aside. Only the operator deletes it. */
  readonly aside: string
}

export function dataPaths(root: string): DataPaths {
  return {
    root,
    identityKey: join(root, 'identity.key'),
    config: join(root, 'config.json'),
    serviceConfig: join(root, 'service-config.json'),
    store: join(root, 'store'),
    journal: join(root, 'journal'),
    bundles: join(root, 'bundles'),
    state: join(root, 'state'),
    httpKeys: join(root, 'http-keys'),
    log: join(root, 'log'),
    audit: join(root, 'audit'),
    hosts: join(root, 'hosts'),
    commands: join(root, 'commands'),
    scratch: join(root, 'scratch'),
    aside: join(root, 'aside')
  }
}

/** The folder of a stored bundle. */
export function bundleFolderOf(dataDirectory: string, bundle: string): string {
  return join(dataPaths(dataDirectory).bundles, bundle)
}

/** The folder of all stored bundles. */
export function bundlesFolderOf(dataDirectory: string): string {
  return dataPaths(dataDirectory).bundles
}

/** The folder of the object's state. */
export function stateFolderOf(dataDirectory: string): string {
  return dataPaths(dataDirectory).state
}
