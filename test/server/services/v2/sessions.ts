// What people type at `/v2/keys`: sessions of tutorials, then each option by itself. Data, so that a real etcd can be asked
// the same (record.ts).

/** One request: `GET /a?recursive=true`, with the form's fields behind a space. */
export type Line = string;

export interface V2Session {
  readonly name: string;
  /** Where we mean to answer otherwise: these fields are not compared. */
  readonly aside?: { readonly fields: readonly string[]; readonly reason: string };
  readonly lines: readonly Line[];
}

export const sessions: readonly V2Session[] = [
  {
    name: "a first value",
    lines: [
      "GET /",
      "PUT /message value=Hello+world",
      "GET /message",
      "PUT /message value=Hello+etcd",
      "DELETE /message",
      "GET /message",
    ],
  },
  {
    name: "values that end",
    lines: [
      "PUT /foo value=bar&ttl=30",
      "GET /foo",
      "PUT /foo value=bar&ttl=&prevExist=true",
      "GET /foo",
      "PUT /foo ttl=50&refresh=true&value=x",
      "PUT /foo refresh=true&value=",
      "PUT /nothing ttl=50&refresh=true",
      "DELETE /foo",
    ],
  },
  {
    name: "values that are kept alive",
    aside: {
      fields: ["modifiedIndex", "index"],
      reason: "to refresh a node for the time that it had changes nothing in the store, and wakes nobody",
    },
    lines: [
      "PUT /foo value=bar&ttl=40",
      "PUT /foo ttl=40&refresh=true&prevExist=true",
      "PUT /foo ttl=50&refresh=true&prevExist=true",
      "GET /foo",
      "DELETE /foo",
    ],
  },
  {
    name: "waiting for what has happened",
    lines: [
      "PUT /foo value=one",
      "PUT /foo value=two",
      "PUT /other value=x",
      "PUT /dir/below/foo value=three",
      "GET /foo?wait=true&waitIndex=+1",
      "GET /foo?wait=true&waitIndex=+2",
      "GET /?wait=true&recursive=true&waitIndex=+3",
      "GET /dir?wait=true&recursive=true&waitIndex=+1",
      "DELETE /dir?recursive=true",
      "GET /dir?wait=true&recursive=true&waitIndex=+5",
      "DELETE /foo",
      "GET /foo?wait=true&waitIndex=+3",
    ],
  },
  {
    name: "keys in order",
    lines: [
      "POST /queue value=Job1",
      "POST /queue value=Job2",
      "PUT /other value=x",
      "POST /queue/ value=Job3",
      "GET /queue?recursive=true&sorted=true",
      "POST /queue dir=true",
      "POST / value=top",
      "POST /other value=x",
    ],
  },
  {
    name: "directories",
    lines: [
      "PUT /dir dir=true",
      "PUT /dir dir=true",
      "GET /dir",
      "PUT /foo_dir/foo value=bar",
      "GET /",
      "GET /?recursive=true",
      "GET /foo_dir/",
      "DELETE /dir",
      "DELETE /dir?dir=true",
      "DELETE /foo_dir?dir=true",
      "DELETE /foo_dir?recursive=true",
      "GET /foo_dir/foo",
      "PUT /file value=1",
      "PUT /file/below value=1",
      "PUT /file dir=true",
      "GET /file",
      "PUT /file value=1",
      "DELETE /file?recursive=true&dir=true",
    ],
  },
  {
    name: "directories that end",
    lines: [
      "PUT /dir dir=true&ttl=30",
      "PUT /dir/a value=1",
      "PUT /dir/b value=1&ttl=20",
      "GET /dir/a",
      "GET /dir?sorted=true",
      "GET /?recursive=true&sorted=true",
    ],
  },
  {
    name: "compare and swap",
    lines: [
      "PUT /foo value=one",
      "PUT /foo value=three&prevExist=false",
      "PUT /foo value=two&prevValue=two",
      "PUT /foo value=two&prevValue=one",
      "PUT /foo value=three&prevIndex=+1",
      "PUT /foo value=three&prevIndex=+2",
      "PUT /foo value=x&prevIndex=+1&prevValue=no",
      "PUT /foo value=x&prevIndex=+3&prevValue=three&prevExist=true",
      "PUT /bar value=x&prevValue=no",
      "PUT /bar value=x&prevExist=true",
      "PUT /bar value=x&prevExist=false",
      "PUT /bar value=y&prevExist=true",
      "PUT /d dir=true",
      "PUT /d value=x&prevExist=true",
      "PUT /d value=x&prevValue=x",
      "PUT /d value=x&prevExist=false",
    ],
  },
  {
    name: "compare and delete",
    lines: [
      "PUT /foo value=one",
      "DELETE /foo?prevValue=two",
      "DELETE /foo?prevIndex=+9",
      "DELETE /foo?prevValue=one",
      "PUT /foo value=one",
      "DELETE /foo?prevIndex=+3",
      "PUT /d dir=true",
      "DELETE /d?prevIndex=+3",
      "DELETE /d?dir=true&prevValue=x",
    ],
  },
  {
    name: "hidden nodes",
    lines: [
      "PUT /_message value=hidden",
      "PUT /message value=shown",
      "GET /",
      "GET /_message",
      "PUT /_dir/a value=1",
      "GET /_dir",
      "GET /?recursive=true&sorted=true",
    ],
  },
  {
    name: "the root is read only",
    lines: ["PUT / value=1", "DELETE /", "DELETE /?recursive=true", "PUT / dir=true"],
  },
  {
    name: "fields that make no sense",
    lines: [
      "PUT /a ttl=abc",
      "PUT /a ttl=-1",
      "PUT /a ttl=1.5",
      "PUT /a prevExist=maybe",
      "PUT /a prevIndex=x",
      "PUT /a value=x&prevValue=",
      "PUT /a?wait=true value=1",
      "PUT /a value=%zz",
      "PUT /a refresh=true",
      "GET /a?wait=x",
      "GET /a?waitIndex=x",
      "GET /a?recursive=x",
      "GET /a?sorted=x",
      "GET /a?quorum=x",
      "GET /a?dir=x",
      "GET /a?stream=x",
      "DELETE /a?prevValue=",
      "DELETE /a",
      "GET /a/b/c",
    ],
  },
  {
    name: "values and names of all kinds",
    lines: [
      "PUT /empty",
      "PUT /empty value=",
      "GET /empty",
      "PUT /u%20%C3%A4 value=%C3%A4%3C%26%22%0A",
      "GET /u%20%C3%A4",
      "PUT /in-query?value=x&ttl=",
      "PUT /a-b value=1",
      "PUT /a/c value=1",
      "PUT /a.b value=1",
      "GET /?recursive=true&sorted=true",
    ],
  },
];
