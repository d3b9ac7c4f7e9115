import type { ControlRoute } from '../route.js'
import { observeRoutes } from './observe.js'
import { operateRoutes } from './operate.js'
import { publishRoutes } from './publish.js'

/** All routes of the control API that respond with one JSON object. `/v1/events`, `/metrics` and `/openapi.json` are defined in `control-app.ts`. */
export const routes: readonly ControlRoute[] = [...observeRoutes, ...operateRoutes, ...publishRoutes]
