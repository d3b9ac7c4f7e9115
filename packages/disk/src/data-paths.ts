import { join } from 'node:path'
import { resolveRealPath } from './real-paths.js'

/** The paths inside the data directory of a peer. */
export type DataPaths = Readonly<ReturnType<typeof dataPaths>>

/**
 * Returns the paths inside a peer's data directory. It first resolves symbolic links in `directory`, because the peer refuses to follow
 * links when it opens a service's files.
 */
export function dataPaths(directory: string) {
  const root = resolveRealPath(directory)
  return {
    root,
    identityKey: join(root, 'identity.key'),
    /** The format of the directory, and the newest release of Instar that has used it. */
    release: join(root, 'release.json'),
    /** The folder of the launcher. Its files record which release of Instar to run, among those that updates have delivered. */
    launcher: join(root, 'launcher'),
    /** A file that exists while an update of Instar is on trial: from the restart until the commit or rollback. */
    candidate: join(root, 'launcher', 'candidate'),
    /** A file that names the release of Instar from the last committed update. */
    currentRelease: join(root, 'launcher', 'current'),
    config: join(root, 'config.json'),
    /** The values of `instar service config --set`, which can be secrets. */
    serviceConfig: join(root, 'service-config.json'),
    /** The ports that the peer has chosen for the endpoints of its programs. */
    ports: join(root, 'ports.json'),
    /** The local addresses that this peer has assigned to the endpoints of other members. */
    memberAddresses: join(root, 'member-addresses.json'),
    /** The folder that contains the list of members. A program finds that file through the placeholder `{members}`. */
    members: join(root, 'members'),
    /** The socket through which a program asks the peer to convert the messages of its topics. */
    topicSocket: join(root, 'topics.sock'),
    store: join(root, 'store'),
    journal: join(root, 'journal'),
    bundles: join(root, 'bundles'),
    state: join(root, 'state'),
    /** A file with the path of the program's data folder, if the peer adopted an existing folder without moving it. */
    stateBinding: join(root, 'state.binding'),
    /** The volumes of a program that are folders, rather than databases. */
    volumes: join(root, 'volumes'),
    /** Holds those files of container images whose owner is not root. This folder is created when the peer first prepares a container. */
    images: join(root, 'images'),
    /** The list of file owners from a backup. After a restore, the peer applies these owners to the files, and deletes the list. */
    owners: join(root, 'owners.jsonl'),
    /** Records which ports the processes of the most recent versions have opened, so that later starts can wait for those ports. */
    processes: join(root, 'processes.json'),
    /** The service's home folder in the sandbox. */
    home: join(root, 'home'),
    /** A marker file that exists once the peer has run with a sandbox. */
    sandboxed: join(root, 'sandboxed'),
    /** The saved contents of the databases that only this peer's program uses. */
    databases: join(root, 'databases'),
    /** The `Idempotency-Key` header values that HTTP callers have sent, each with its stored response. */
    httpKeys: join(root, 'http-keys'),
    /** The history of each member's progress through the most recent releases. */
    history: join(root, 'history.json'),
    /** The events that were passed to the operator's `notify` command, or still wait to be passed to it. */
    events: join(root, 'events.json'),
    /** The routes that logged-in callers have read, without credentials. The replay checks that they still refuse strangers. */
    privateRoutes: join(root, 'private-routes.json'),
    log: join(root, 'log'),
    audit: join(root, 'audit'),
    /** The list of host processes that may still be running. */
    hosts: join(root, 'hosts'),
    /** The list of programs and migrations that may still be running. */
    commands: join(root, 'commands'),
    /** The temporary folders of rehearsals. They are deleted at each start. */
    scratch: join(root, 'scratch'),
    /** A marker file that exists while a restore replaces the peer's files. The peer refuses to start while it exists. */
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
export function bundleStoreFolderOf(dataDirectory: string): string {
  return dataPaths(dataDirectory).bundles
}
