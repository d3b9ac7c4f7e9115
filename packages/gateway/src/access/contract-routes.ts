import { unescape } from 'node:querystring'
import { buildRoutePathPattern } from '@instar/simulator-runtime/codec'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'

type DescribedMethod = FacadeDescription['methods'][number]

/** A method of the service's contract, with its HTTP verbs and path. */
export interface RoutedMethod extends DescribedMethod {
  readonly verbs: readonly string[]
  readonly path: string
  readonly pattern: RegExp
  readonly anyCase: RegExp
}

/** The HTTP routes of one contract. A method without a declared route gets `POST /name`. A query also gets `GET /name`. */
export class ContractRoutes {
  static readonly #cache = new WeakMap<FacadeDescription, ContractRoutes>()
  static readonly none = new ContractRoutes({ methods: [] })
  readonly methods: readonly RoutedMethod[]

  private constructor(facade: Pick<FacadeDescription, 'methods'>) {
    this.methods = facade.methods
      .map(toRoutedMethod)
      .sort((a, b) => specificitySortKey(a).localeCompare(specificitySortKey(b)))
  }

  static of(facade: FacadeDescription): ContractRoutes {
    let routes = ContractRoutes.#cache.get(facade)
    if (routes === undefined) ContractRoutes.#cache.set(facade, (routes = new ContractRoutes(facade)))
    return routes
  }

  find(verb: string, path: string): RoutedMethod | undefined {
    return this.methods.find(each => each.verbs.includes(verb) && each.pattern.test(path))
  }

  /** Finds the method that a lenient router would choose: the path is percent-decoded, and case is ignored. */
  findLoosely(verb: string, path: string): RoutedMethod | undefined {
    const decoded = path.includes('%') ? unescape(path) : path
    return this.methods.find(
      ({ verbs, anyCase }) => verbs.includes(verb) && (anyCase.test(decoded) || anyCase.test(path))
    )
  }

  listVerbsForPath(path: string): string[] {
    return this.methods.filter(each => each.pattern.test(path)).flatMap(each => each.verbs)
  }
}

function toRoutedMethod(method: DescribedMethod): RoutedMethod {
  const { verb = 'POST', path = `/${encodeURIComponent(method.name)}` } = method.http ?? {}
  const verbs = [...new Set(method.kind === 'query' ? ['GET', 'HEAD', verb] : [verb])]
  const pattern = buildRoutePathPattern(path)
  return { ...method, verbs, path, pattern, anyCase: new RegExp(pattern, 'i') }
}

/** Returns a sort key that puts more specific paths first: `/notes/new`, then `/notes/{id}.txt`, then `/notes/{id}`. */
function specificitySortKey({ path }: RoutedMethod): string {
  return path
    .split('/')
    .map(segment => Number(segment.includes('{')) + Number(/^\{.*\}$/.test(segment)))
    .join('')
}
