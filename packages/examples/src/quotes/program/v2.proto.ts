// Instar writes this file from "v2.proto" at each build. Do not edit it.
import * as $ from '@instar/simulator-runtime/protobuf'

export interface Article {
  name: string
}

export interface Price {
  amount: bigint
}

export interface Nothing {
}

export interface Comparison {
  dollars: number[]
  failures: string[]
}

export interface Tick {
  number: number
}

const descriptors = "{\"nested\":{\"shop\":{\"nested\":{\"Quotes\":{\"methods\":{\"Get\":{\"requestType\":\".shop.Article\",\"responseType\":\".shop.Price\"}}},\"Article\":{\"fields\":{\"name\":{\"type\":\"string\",\"id\":1}}},\"Price\":{\"fields\":{\"amount\":{\"type\":\"int64\",\"id\":1}}},\"Node\":{\"methods\":{\"Compare\":{\"requestType\":\".shop.Nothing\",\"responseType\":\".shop.Comparison\",\"options\":{\"idempotency_level\":\"NO_SIDE_EFFECTS\"},\"parsedOptions\":[{\"idempotency_level\":\"NO_SIDE_EFFECTS\"}]},\"Count\":{\"requestType\":\".shop.Nothing\",\"responseType\":\".shop.Tick\",\"responseStream\":true}}},\"Nothing\":{\"fields\":{}},\"Comparison\":{\"fields\":{\"dollars\":{\"rule\":\"repeated\",\"type\":\"double\",\"id\":1},\"failures\":{\"rule\":\"repeated\",\"type\":\"string\",\"id\":2}}},\"Tick\":{\"fields\":{\"number\":{\"type\":\"uint32\",\"id\":1}}}}}}}"

export default $.grpcMethods<{
  Quotes_Get: $.GrpcMethod<'command', Article, Price>
  Node_Compare: $.GrpcMethod<'query', Nothing, Comparison>
  Node_Count: $.GrpcMethod<'command', Nothing, Tick>
}>(descriptors, {
  Quotes_Get: '/shop.Quotes/Get',
  Node_Compare: '/shop.Node/Compare',
  Node_Count: '/shop.Node/Count'
})
