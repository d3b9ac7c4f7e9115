// A *route* groups the requests that run the same code, such as `GET /invoices/<n>`. The trial and the replay both evaluate responses per route.

/**
 * Matches each part of a path that may be an id or a secret, rather than a plain word. A part matches if it contains a digit or another
 * unusual character, a long run of letters, or many capitals.
 */
const variablePathPart = /(?<![^/.])(?=[^/.]*?(?:[^/.A-Za-z_-]|[A-Za-z]{20})|(?=[^/.]{14})(?:[^/.A-Z]*[A-Z]){4})[^/.]+/g
const patternCharactersMax = 120

/** Masks the numbers, hashes and tokens in a path. Short names such as `v1` and `oauth2` stay. */
export function toRoutePattern(path: string): string {
  return path
    .replace(variablePathPart, part => (/^\d+$/.test(part) ? '<n>' : /^[A-Za-z]\w{1,5}$/.test(part) ? part : '<id>'))
    .slice(0, patternCharactersMax)
}

interface Branch {
  readonly parent: Branch | undefined
  /** The path segment that leads from the parent to this branch. */
  readonly name: string
  readonly children: Map<string, Branch>
  uses: number
  /** The value of the table's use counter when this branch was last used. */
  lastUse: number
  /** Set if a route ends here. Such a branch has no children. */
  route?: string
}

/** The branch name that marks the end of a route. It cannot clash with a path segment, because no segment contains a slash. */
const endMark = '/'

/**
 * A bounded map from routes to values. The routes form a tree of paths. When the map is full, adding a route evicts another route from the
 * branch with the most children. So a flood of similar paths, such as junk requests or pages with names in their paths, mostly evicts those
 * same paths.
 */
export class RouteTable<Value> {
  readonly #routesMax: number
  readonly #root = createBranch(undefined, '')
  readonly #leaves = new Map<string, { readonly branch: Branch; readonly value: Value }>()
  /** The branches that have, or once had, several children. */
  readonly #forks = new Set<Branch>()
  #uses = 0

  constructor(routesMax: number) {
    this.#routesMax = routesMax
  }

  get(route: string): Value | undefined {
    return this.#leaves.get(route)?.value
  }

  /** Records a use of a route, and returns the route's value. For a new route, `create` supplies the value. */
  use(route: string, create: () => Value): Value {
    const leaf = this.#leaves.get(route) ?? this.#add(route, create())
    this.#uses++
    for (let branch: Branch | undefined = leaf.branch; branch !== undefined; branch = branch.parent) {
      branch.uses++
      branch.lastUse = this.#uses
    }
    return leaf.value
  }

  delete(route: string): void {
    let branch = this.#leaves.get(route)?.branch
    this.#leaves.delete(route)
    for (; branch?.children.size === 0; branch = branch.parent) {
      branch.parent?.children.delete(branch.name)
      this.#forks.delete(branch)
    }
  }

  /**
   * Returns the values of all routes. The order is round-robin across the branches, so that many similar routes do not push a rare route to
   * the end of the list.
   */
  values(): Value[] {
    return listRoutesRoundRobin(this.#root).map(route => this.get(route) as Value)
  }

  #add(route: string, value: Value) {
    if (this.#leaves.size >= this.#routesMax) this.#evict()
    let branch = this.#root
    for (const name of [...route.split('/'), endMark]) {
      const child = branch.children.get(name) ?? createBranch(branch, name)
      if (branch.children.set(name, child).size > 1) this.#forks.add(branch)
      branch = child
    }
    branch.route = route
    const leaf = { branch, value }
    this.#leaves.set(route, leaf)
    return leaf
  }

  #evict(): void {
    let branch = this.#root
    for (const fork of this.#forks) if (fork.children.size > branch.children.size) branch = fork
    while (branch.route === undefined) branch = selectChildToEvict(branch)
    this.delete(branch.route)
  }
}

function createBranch(parent: Branch | undefined, name: string): Branch {
  return { parent, name, children: new Map(), uses: 0, lastUse: 0 }
}

function listRoutesRoundRobin({ route, children }: Branch): string[] {
  if (route !== undefined) return [route]
  return [...children.values()]
    .sort((a, b) => b.uses - a.uses)
    .flatMap(child => [...listRoutesRoundRobin(child).entries()])
    .sort(([turn], [otherTurn]) => turn - otherTurn)
    .map(([, each]) => each)
}

/** Returns the oldest child that was used only once. If there is none, returns the least recently used child. */
function selectChildToEvict({ children }: Branch): Branch {
  for (const child of children.values()) if (child.uses === 1) return child
  return [...children.values()].reduce((oldest, each) => (each.lastUse < oldest.lastUse ? each : oldest))
}
