//! Tests files in all three formats, and the error messages for invalid files.

use super::*;

const JSON: &str = r#"{
  "Configs": [{"Name": "shop.conf", "Content": "tea: 3\n"}],
  "Services": [
    {
      "Name": "shop", "Labels": {"version": "1.10"},
      "Mode": {"Replicated": {"Replicas": 3}},
      "TaskTemplate": {
        "Runtime": {"Process": {
          "Command": ["/bin/shop", "--port", "8080"], "Env": {"MODE": "on"},
          "Configs": [{"Name": "shop.conf", "Target": "etc/shop", "Mode": 256}]
        }},
        "RestartPolicy": {"Condition": "on-failure"}
      }
    }
  ]
}"#;

const YAML: &str = r#"# The shop.
configs:
  - name: shop.conf
    content: |
      tea: 3
x-common: &common
  MODE: on
services:
  - name: shop
    labels: {version: 1.10}
    mode: {replicated: {replicas: 3}}
    taskTemplate:
      runtime:
        process:
          command: [/bin/shop, --port, 8080]
          env:
            <<: *common
          configs:
            - {name: shop.conf, target: etc/shop, mode: 0400}
      restartPolicy: {condition: On-Failure}
"#;

const TOML: &str = r#"# The shop.
[[Configs]]
Name = "shop.conf"
Content = "tea: 3\n"

[[Services]]
Name = "shop"
Labels.version = "1.10"
Mode.Replicated.Replicas = 3

[Services.TaskTemplate]
RestartPolicy.Condition = "on-failure"

[Services.TaskTemplate.Runtime.Process]
Command = ["/bin/shop", "--port", "8080"]
Env.MODE = "on"
Configs = [{ Name = "shop.conf", Target = "etc/shop", Mode = 0o400 }]
"#;

fn parsed(text: &str, extension: &str) -> Result<ApplyRequest, String> {
    let fault = |fault: Fault| format!("line {}: {}", fault.line, fault.reason);
    parse(text, Some(extension), Path::new("")).map_err(fault)
}

/// Expects that a file is refused with a message that contains all texts in `said`.
fn refused(text: &str, extension: &str, said: &[&str]) {
    let reason = parsed(text, extension).expect_err(text);
    assert!(said.iter().all(|part| reason.contains(part)), "{reason}");
}

#[test]
fn the_three_formats_have_the_same_meaning() {
    let json = parsed(JSON, "json").expect("is valid");
    assert_eq!((json.configs.len(), json.services.len()), (1, 1));
    assert_eq!(json.configs[0].data.as_slice(), b"tea: 3\n");
    let spec = &json.services[0];
    assert_eq!(spec.labels["version"], "1.10");
    let program = spec.task_template.runtime.program();
    assert_eq!((program.command[2].as_str(), program.configs[0].mode), ("8080", 0o400));
    assert_eq!(parsed(YAML, "yaml"), Ok(json.clone()));
    assert_eq!(parsed(TOML, "TOML"), Ok(json.clone()));
    for text in [JSON, YAML, TOML] {
        let guessed = parse(text, None, Path::new("")).expect("the format is recognised");
        assert_eq!(guessed, json);
    }
}

#[test]
fn an_unknown_field_is_named_with_its_line_and_a_suggestion() {
    let at = "Services[shop].TaskTemplate.Runtime.Process: there is no field";
    let json = JSON.replace("\"Command\"", "\"Comand\"");
    refused(&json, "json", &["line 9: ", at, "\"Comand\"; did you mean Command?"]);
    let yaml = YAML.replace("          command:", "          comand:");
    refused(&yaml, "yaml", &["line 15: ", "\"comand\"; did you mean Command?"]);
    let toml = TOML.replace("Command =", "Comand =");
    refused(&toml, "toml", &["line 15: ", at, "\"Comand\"; did you mean Command?"]);
    let yaml = YAML.replace("taskTemplate", "task_template");
    refused(&yaml, "yaml", &["line 12: ", "did you mean TaskTemplate?"]);
    refused(
        "colour: red",
        "yaml",
        &["line 1: ", "\"colour\"; there are Configs, Secrets, Volumes, Networks, Services"],
    );
}

#[test]
fn the_error_for_a_compose_file_says_what_it_is() {
    let text = "version: '3.8'\nservices:\n  web:\n    image: web:1\n";
    refused(text, "yaml", &["line 2: ", "as in a Compose file"]);
}

#[test]
fn a_value_that_does_not_fit_is_named_with_its_line() {
    for (from, to, said) in [
        ("replicas: 3", "replicas: many", "line 11: services[shop].mode.Replicated.replicas: many"),
        ("replicas: 3", "", "line 11: services[shop].mode.Replicated: Replicas is missing"),
        (
            "{replicated: {replicas: 3}}",
            "replicatd",
            "line 11: services[shop].mode: there is no kind",
        ),
        ("on-failure", "sometimes", "did you mean"),
        ("[/bin/shop, --port, 8080]", "/bin/shop", "line 15: "),
        ("name: shop\n", "name: -shop-\n", "line 9: services[-shop-].name: \"-shop-\" is not"),
        ("MODE: on", "MODE:", "the value is missing: write \"\" for an empty string"),
        ("0400", "0900", "0900 is not a whole number"),
    ] {
        let text = YAML.replace("On-Failure", "on-failure").replace(from, to);
        if said != "did you mean" {
            refused(&text, "yaml", &[said]);
        } else {
            refused(&text, "yaml", &["line 20: ", "there is no kind \"sometimes\"", "on-failure"]);
        }
    }
}

#[test]
fn an_invalid_service_is_refused_at_the_line_of_the_field() {
    let text = YAML.replace("mode: {replicated: {replicas: 3}}", "mode: global\n    priority: 101");
    refused(&text, "yaml", &["line 12: service shop: Priority: must be from 0 to 100, not 101"]);
    let twice = format!("{YAML}{}", &YAML[YAML.find("  - name: shop\n").expect("is there")..]);
    refused(&twice, "yaml", &["line 21: there are two services called shop"]);
    let both = YAML.replace("content: |", "file: x\n    content: |");
    refused(&both, "yaml", &["line 3: config shop.conf needs one of File, Content and Data"]);
}

#[test]
fn a_syntax_error_is_refused_at_its_line() {
    refused("{\n\"Services\": [,]}", "json", &["line 2: expected value"]);
    refused("Services:\n  - Name: a\n Name: b", "yaml", &["line 3: "]);
    refused("Services = 3\nServices = 4", "toml", &["line 2: "]);
    refused("a: 1\na: 2", "yaml", &["line 2: \"a\" occurs twice, first in line 1"]);
    refused("{\"a\": 1,\n\"a\": 2}", "json", &["line 2: \"a\" occurs twice"]);
    refused("a: !new b", "yaml", &["the tag !new is not supported"]);
    refused("Services: []\n---\nServices: []", "yaml", &["line 3: a second document begins"]);
    for empty in ["", "# nothing\n", "null"] {
        refused(empty, "yaml", &["the file is empty"]);
    }
    refused("Services:\n", "yaml", &["the file has no list of Services"]);
    refused("{}", "json", &["the file has no list of Services"]);
}

#[test]
fn common_slips_get_a_hint() {
    for (text, extension, hint) in [
        ("{“Services”: []}", "json", "typographic quotes"),
        ("{\n\"Services\": [],\n}", "json", "remove the comma"),
        ("{\n// none\n}", "json", "no comments"),
        ("```json\n{}\n```", "json", "remove the lines with"),
        (" \n", "json", "the file is empty"),
        (r#"{"Configs": [{"File": "conf\app"}]}"#, "json", "in paths, use /"),
        (r#"Configs: [{File: "C:\Users"}]"#, "yaml", "in paths, use /"),
        (r"Configs: [{Name: a, File: conf\a}]", "yaml", "separate folders with /"),
        ("Services:\n- Name: a\n\tMode: global", "yaml", "indent with spaces"),
        ("Services =\u{a0}[]", "toml", "no-break space"),
    ] {
        refused(text, extension, &[hint]);
    }
}

#[test]
fn a_file_mode_without_its_leading_zero_is_refused() {
    let file = |mode: &str| {
        format!(
            "Services:\n- Name: a\n  Mode: global\n  TaskTemplate:\n    Runtime:\n      Process:\n        \
             Command: [x]\n        Env: {{MODE: 644}}\n        Configs: [{{Name: c, Mode: {mode}}}]"
        )
    };
    refused(&file("644"), "yaml", &["line 9: Mode 644 would be a decimal number: write \"0644\""]);
    // The decimal number 420 equals 0644, and is accepted because `inspect` shows the mode in that form.
    for mode in ["0644", "\"0644\"", "420"] {
        let declared = parsed(&file(mode), "yaml").expect(mode);
        assert_eq!(declared.services[0].task_template.runtime.program().configs[0].mode, 0o644);
    }
}

#[test]
fn a_few_lines_cannot_fill_the_memory() {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..20 {
        let alias = vec![format!("*a{}", level - 1); 10].join(", ");
        text.push_str(&format!("a{level}: &a{level} [{alias}]\n"));
    }
    refused(&text, "yaml", &["more than 200000 values"]);
    let nested = |levels| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
    let deep = ["line 1: ", "levels of nesting"];
    refused(&format!("a: {}", nested(100)), "yaml", &deep);
    refused(&format!("{{\"a\": {}}}", nested(100)), "json", &deep);
    refused(&format!("a = {}", nested(75)), "toml", &deep);
    // At this depth, the limits of the underlying parsers apply.
    refused(&format!("a: {}", nested(10_000)), "yaml", &["line 1: "]);
    refused(&format!("{{\"a\": {}}}", nested(10_000)), "json", &["line 1: "]);
    refused(&format!("a = {}", nested(10_000)), "toml", &["line 1: "]);
}

#[test]
fn files_of_configs_are_relative_to_the_manifest() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &[u8]| std::fs::write(dir.path().join(name), text);
    write("app.conf", b"\xff\x00raw").expect("written");
    write("shop.yaml", b"\xef\xbb\xbfConfigs:\r\n- Name: a\r\n  File: app.conf\r\n")
        .expect("written");
    let declared = read(&dir.path().join("shop.yaml")).expect("is valid");
    assert_eq!(declared.configs[0].data.as_slice(), b"\xff\x00raw");
    write("shop.yaml", b"Configs:\n- Name: a\n- Name: b\n  File: none").expect("written");
    let missing = read(&dir.path().join("shop.yaml")).expect_err("config a has no content");
    assert!(missing.message.contains("shop.yaml, line 2: config a needs one of"), "{missing}");
    write("shop.yaml", b"Configs:\n- {Name: b, File: none}").expect("written");
    let missing =
        read(&dir.path().join("shop.yaml")).expect_err("the file of config b does not exist");
    assert!(missing.message.contains("line 2: config b: cannot read "), "{missing}");
}

#[test]
fn the_content_of_a_secret_is_in_a_separate_file() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("db.txt"), "swordfish").expect("written");
    let text = "Secrets:\n- {Name: db, Labels: {team: a}, File: db.txt}";
    let declared = parse(text, None, dir.path()).map_err(|fault| fault.reason);
    let declared = declared.expect("is valid");
    assert_eq!(declared.secrets[0].data.as_slice(), b"swordfish");
    let compose = "secrets:\n  db:\n    labels: {team: a}\n    file: ./db.txt\nvolumes: {data: }";
    let same = parse(compose, None, dir.path()).map_err(|fault| fault.reason).expect("is valid");
    assert_eq!((&same.secrets, same.volumes[0].name.as_str()), (&declared.secrets, "data"));
    for (entry, said) in [
        ("{Name: db}", "line 2: secret db needs a File"),
        ("{Name: db, Content: swordfish}", "does not belong in this file"),
        ("{Name: db, File: x, Data: c3dvcmQ=}", "does not belong in this file"),
        ("{Name: db, File: /none/x}", "line 2: secret db: cannot read /none/x"),
    ] {
        refused(&format!("Secrets:\n- {entry}"), "yaml", &[said]);
    }
    refused("secrets:\n  db: db.txt", "yaml", &["line 2: secrets.db: it is not an object"]);
}

#[test]
fn a_reference_to_a_config_or_secret_may_be_its_name_alone() {
    let text = YAML
        .replace("{name: shop.conf, target: etc/shop, mode: 0400}", "shop.conf")
        .replace("          configs:", "          secrets: [db]\n          configs:");
    let read = parsed(&text, "yaml").expect("is valid");
    let program = read.services[0].task_template.runtime.program();
    assert_eq!(program.configs[0].name, "shop.conf");
    assert_eq!((program.secrets[0].name.as_str(), program.secrets[0].target.as_str()), ("db", ""));
}

#[test]
fn the_examples_are_valid() {
    example(include_str!("../commands/dev/example.json")).expect("is valid");
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    let mut seen = 0;
    for entry in std::fs::read_dir(folder).expect("is there") {
        let path = entry.expect("is readable").path();
        if path.extension().is_some_and(|it| it == "json" || it == "yaml" || it == "toml") {
            seen += 1;
            read(&path).map(drop).unwrap_or_else(|failure| panic!("{failure}"));
        }
    }
    assert!(seen >= 7, "only {seen} examples were found");
}

#[test]
fn the_output_of_inspect_is_refused_with_a_command_that_prints_a_valid_file() {
    for text in ["[\n{\"Spec\": {}}\n]", r#"{"Spec": {}}"#, r#"{"TaskTemplate": {}}"#] {
        for extension in ["json", "unknown"] {
            refused(text, extension, &[r#"--format '{"Services":[{{json .Spec}}]}'"#]);
        }
    }
}

#[test]
fn the_error_for_a_bare_number_of_tasks_shows_the_form() {
    for (given, said) in [("1", "{Count: 1}"), ("10%", "{Percent: 10}")] {
        let text = format!("{YAML}    updateConfig:\n      canary: {given}\n");
        refused(&text, "yaml", &[said]);
    }
}
