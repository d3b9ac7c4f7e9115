import type { ControlRoute } from '../route.js'
import { readOnlyRoutes } from './observe.js'
import { operatorRoutes } from './operate.js'
import { publishRoutes } from './publish.js'

/** All routes of the control API that respond with one JSON object. `/v1/events`, `/metrics` and `/openapi.json` are defined in `control-app.ts`. */
export const controlRoutes: readonly ControlRoute[] = [...readOnlyRoutes, ...operatorRoutes, ...publishRoutes]
