import { existsSync, realpathSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'

/** The paths inside the data directory of a peer. */
export type DataPaths = Readonly<ReturnType<typeof dataPaths>>

/** Resolves the links in `directory`, because the peer follows none on the way to a service's files. */
export function dataPaths(directory: string) {
  const root = realPathOf(resolve(directory))
  return {
    root,
    identityKey: join(root, 'identity.key'),
    /** The format of the directory, and the newest release of Instar that has used it. */
    release: join(root, 'release.json'),
    /** The launcher's files, which say which delivered release of Instar runs. */
    launcher: join(root, 'launcher'),
    /** Exists from the restart for an update of Instar until its commit or rollback. */
    candidate: join(root, 'launcher', 'candidate'),
    /** Names the delivered release that the peer has committed. */
    currentRelease: join(root, 'launcher', 'current'),
    config: join(root, 'config.json'),
    /** The values of `instar service config --set`, which can be secrets. */
    serviceConfig: join(root, 'service-config.json'),
    /** The ports that the peer has chosen for the endpoints of its programs. */
    ports: join(root, 'ports.json'),
    /** The addresses that the peer has given to the endpoints of members. */
    memberAddresses: join(root, 'member-addresses.json'),
    /** The folder with the file `{members}`, which the program can read. */
    members: join(root, 'members'),
    store: join(root, 'store'),
    journal: join(root, 'journal'),
    bundles: join(root, 'bundles'),
    state: join(root, 'state'),
    /** Names the data folder if it was adopted in place. */
    stateBinding: join(root, 'state.binding'),
    /** The folder volumes of a program. */
    volumes: join(root, 'volumes'),
    /** The files of images that do not belong to root. The folder exists once the peer has met a container. */
    images: join(root, 'images'),
    /** The owners of the files in a backup. After a restore, the peer sets them, and deletes this file. */
    owners: join(root, 'owners.jsonl'),
    /** Says which processes of the last versions have listened on a port. */
    processes: join(root, 'processes.json'),
    /** The service's home folder in the sandbox. */
    home: join(root, 'home'),
    /** Exists once the peer has had a sandbox. */
    sandboxed: join(root, 'sandboxed'),
    /** The saved rows of a program's own databases. */
    databases: join(root, 'databases'),
    /** The Idempotency-Keys of HTTP callers, with their answers. */
    httpKeys: join(root, 'http-keys'),
    /** The steps of all members through the newest releases. */
    history: join(root, 'history.json'),
    /** The events that the command `notify` has got, or has yet to get. */
    events: join(root, 'events.json'),
    log: join(root, 'log'),
    audit: join(root, 'audit'),
    /** The list of host processes that may still be running. */
    hosts: join(root, 'hosts'),
    /** The list of programs and migrations that may still be running. */
    commands: join(root, 'commands'),
    /** The temporary folders of rehearsals. They are deleted at each start. */
    scratch: join(root, 'scratch'),
    /** Exists while a backup replaces the files of the peer. The peer does not start meanwhile. */
    restoring: join(root, 'restoring'),
    genesis: join(root, 'genesis'),
    /** Data that a reset or a restore has moved aside. Only the operator deletes it. */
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

/** Resolves the links in a path, whose end need not exist. */
export function realPathOf(path: string): string {
  return existsSync(path) ? realpathSync.native(path) : join(realPathOf(dirname(path)), basename(path))
}
