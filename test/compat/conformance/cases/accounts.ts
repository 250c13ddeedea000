// Managing users and roles, and enabling and disabling auth.
import type { Case, Group, Step } from "../case.ts";
import { by, call, login, range } from "../steps.ts";
import { confined } from "./tuned.ts";

export const userAdd = (name: string, password = "", more: object = {}): Step =>
  call("Auth/UserAdd", { name, password, ...more });
export const roleAdd = (name: string): Step => call("Auth/RoleAdd", { name });
export const giveRole = (user: string, role: string): Step => call("Auth/UserGrantRole", { user, role });
export const takeRole = (name: string, role: string): Step => call("Auth/UserRevokeRole", { name, role });
const types = { read: 0, write: 1, both: 2 } as const;
export const permit = (name: string, type: keyof typeof types, key: string, rangeEnd = ""): Step =>
  call("Auth/RoleGrantPermission", { name, perm: { permType: types[type], key, rangeEnd } });
export const forbid = (role: string, key: string, rangeEnd = ""): Step =>
  call("Auth/RoleRevokePermission", { role, key, rangeEnd });
const userGet = (name: string): Step => call("Auth/UserGet", { name });
const roleGet = (role: string): Step => call("Auth/RoleGet", { role });
const status = call("Auth/AuthStatus");
export const enable = call("Auth/AuthEnable");

/** Enables auth and logs in as root. */
export const rootOnly: readonly Step[] = [userAdd("root", "r"), giveRole("root", "root"), enable, login("root", "r")];

const named = (name: string, steps: readonly Step[], setup: readonly Step[] = []): Case => ({
  name,
  accounts: true,
  setup,
  steps,
});

export const accounts: Group = {
  name: "accounts",
  ...confined,
  cases: [
    named(
      "root cannot lock itself out",
      [
        by("root", call("Auth/UserDelete", { name: "root" })),
        by("root", call("Auth/RoleDelete", { role: "root" })),
        by("root", takeRole("root", "root")),
        by("root", takeRole("root", "nothing")),
        by("root", giveRole("a", "root")),
        by("root", takeRole("a", "root")),
        by("root", userGet("a")),
      ],
      [userAdd("a", "1"), ...rootOnly],
    ),
    named("users", [
      userAdd("b", "1"),
      userAdd("a", "1"),
      userAdd("a", "2"),
      userAdd("", "1"),
      call("Auth/UserList"),
      userGet("a"),
      userGet("c"),
      call("Auth/UserDelete", { name: "c" }),
      call("Auth/UserDelete", { name: "a" }),
      call("Auth/UserList"),
      call("Auth/UserChangePassword", { name: "a", password: "1" }),
      call("Auth/UserChangePassword", { name: "b", password: "2" }),
      status,
    ]),
    named("a password longer than bcrypt reads", [userAdd("a", "x".repeat(72)), userAdd("b", "x".repeat(73))]),
    named("roles", [
      roleAdd("s"),
      roleAdd("r"),
      roleAdd("r"),
      roleAdd(""),
      call("Auth/RoleList"),
      roleGet("r"),
      roleGet("t"),
      roleGet("root"),
      roleAdd("root"),
      roleGet("root"),
      call("Auth/RoleDelete", { role: "t" }),
      call("Auth/RoleDelete", { role: "s" }),
      call("Auth/RoleList"),
      status,
    ]),
    named(
      "roles of users",
      [
        giveRole("a", "t"),
        giveRole("a", "s"),
        giveRole("a", "r"),
        giveRole("a", "r"),
        status,
        giveRole("a", "nothing"),
        giveRole("nobody", "r"),
        giveRole("a", "root"),
        userGet("a"),
        takeRole("a", "s"),
        takeRole("a", "s"),
        takeRole("nobody", "s"),
        call("Auth/RoleDelete", { role: "r" }),
        userGet("a"),
        status,
      ],
      [userAdd("a", "1"), roleAdd("r"), roleAdd("s"), roleAdd("t")],
    ),
    named(
      "permissions of roles",
      [
        permit("r", "read", "c", "d"),
        permit("r", "write", "a"),
        permit("r", "both", "b", "\x00"),
        roleGet("r"),
        permit("r", "both", "a"),
        roleGet("r"),
        permit("r", "read", "", "b"),
        permit("r", "read", ""),
        permit("r", "read", "b", "a"),
        permit("r", "read", "b", "b"),
        permit("nothing", "read", "b"),
        call("Auth/RoleGrantPermission", { name: "r" }),
        call("Auth/RoleGrantPermission", { name: "nothing" }),
        forbid("r", "a", "b"),
        forbid("r", "a"),
        forbid("nothing", "a"),
        permit("r", "read", "\x00", "\x00"),
        roleGet("r"),
        status,
      ],
      [roleAdd("r")],
    ),
    named("the switch needs root with its role", [
      enable,
      userAdd("root", "r"),
      enable,
      giveRole("root", "root"),
      status,
      login("root", "r"),
      enable,
      login("root", "r"),
      by("root", enable),
      by("root", status),
      by("root", call("Auth/AuthDisable")),
      status,
      call("Auth/AuthDisable"),
      status,
    ]),
    named(
      "logins",
      [
        login("a", "1"),
        login("a", "2"),
        login("a", ""),
        login("nobody", "1"),
        login("", ""),
        login("certificate", ""),
        login("certificate", "1"),
        login("empty", ""),
        login("emptied", ""),
        login("emptied", "1"),
      ],
      [
        userAdd("a", "1"),
        userAdd("certificate", "", { options: { noPassword: true } }),
        userAdd("empty", ""),
        userAdd("emptied", "1"),
        call("Auth/UserChangePassword", { name: "emptied", password: "" }),
        ...rootOnly,
      ],
    ),
    named(
      "what a token may look like",
      [
        range("a"),
        range("", {}),
        call("KV/Range", { key: "a" }, { metadata: { token: "" } }),
        call("KV/Range", { key: "a" }, { metadata: { token: "nonsense" } }),
        call("KV/Range", { key: "a" }, { metadata: { token: "abcdefghijklmnop.1" } }),
        call("KV/Range", { key: "a" }, { metadata: { authorization: "nonsense" } }),
        by("root", range("a")),
      ],
      rootOnly,
    ),
    named(
      "who may look at accounts and change them",
      [
        by("a", userGet("a")),
        by("a", userGet("root")),
        by("a", userGet("nobody")),
        by("a", roleGet("r")),
        by("a", roleGet("s")),
        by("a", roleGet("nothing")),
        by("a", call("Auth/UserList")),
        by("a", call("Auth/RoleList")),
        by("a", userAdd("b", "1")),
        by("a", call("Auth/UserDelete", { name: "a" })),
        by("a", call("Auth/UserChangePassword", { name: "a", password: "2" })),
        by("a", giveRole("a", "root")),
        by("a", takeRole("a", "r")),
        by("a", roleAdd("t")),
        by("a", call("Auth/RoleDelete", { role: "r" })),
        by("a", permit("r", "both", "\x00", "\x00")),
        by("a", forbid("r", "a")),
        by("a", enable),
        by("a", call("Auth/AuthDisable")),
        userGet("a"),
        call("Auth/UserList"),
        userAdd("b", "1"),
        enable,
        call("Auth/AuthDisable"),
      ],
      [userAdd("a", "1"), roleAdd("r"), roleAdd("s"), giveRole("a", "r"), ...rootOnly, login("a", "1")],
    ),
    named(
      "a token ends with its password, and with its user",
      [
        by("a", userGet("a")),
        by("root", call("Auth/UserChangePassword", { name: "a", password: "2" })),
        by("a", userGet("a")),
        login("a", "2"),
        by("a", userGet("a")),
        by("root", giveRole("a", "r")),
        by("a", userGet("a")),
        by("root", call("Auth/UserDelete", { name: "a" })),
        by("a", userGet("a")),
      ],
      [userAdd("a", "1"), roleAdd("r"), ...rootOnly, login("a", "1")],
    ),
  ],
};
