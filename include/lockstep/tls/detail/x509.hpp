// What lockstep reads from a certificate: its names, its issuer, and whether it can replace another one.
#pragma once

#include "lockstep/base/ids.hpp"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <charconv>
#include <ctime>
#include <memory>
#include <new>
#include <set>
#include <string>
#include <vector>

namespace lockstep::tls {

/// Returns the name that a member's certificate must have.
inline std::string name_of_node(node_id id) { return "node-" + std::to_string(id); }

namespace detail {

/// Returns the common names, and then the DNS names.
inline std::vector<std::string> names_in(X509* certificate) {
  std::vector<std::string> names;
  const auto add = [&names](const ASN1_STRING* name) {
    unsigned char* text = nullptr;
    const int size = ::ASN1_STRING_to_UTF8(&text, name);
    if (size > 0) names.emplace_back(reinterpret_cast<const char*>(text), static_cast<std::size_t>(size));
    OPENSSL_free(text);
  };
  auto* const subject = ::X509_get_subject_name(certificate);
  for (int at = -1; (at = ::X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) {
    add(::X509_NAME_ENTRY_get_data(::X509_NAME_get_entry(subject, at)));
  }
  const std::unique_ptr<GENERAL_NAMES, void (*)(GENERAL_NAMES*)> others(
      static_cast<GENERAL_NAMES*>(::X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      &::GENERAL_NAMES_free);
  for (int i = 0; i < sk_GENERAL_NAME_num(others.get()); ++i) {
    int type = 0;
    const void* const name = ::GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(others.get(), i), &type);
    if (type == GEN_DNS) add(static_cast<const ASN1_STRING*>(name));
  }
  return names;
}

inline std::time_t expiry_of(SSL_CTX* context) {
  std::tm end{};
  (void)::ASN1_TIME_to_tm(::X509_get0_notAfter(::SSL_CTX_get0_certificate(context)), &end);
  return ::timegm(&end);
}

/// Returns the nodes that the certificate names. Case does not matter, and a wildcard names no node.
inline std::set<node_id> nodes_in(X509* certificate) {
  std::set<node_id> nodes;
  for (std::string name : names_in(certificate)) {
    for (char& each : name) each = each >= 'A' && each <= 'Z' ? static_cast<char>(each - 'A' + 'a') : each;
    node_id id = 0;
    (void)std::from_chars(name.data() + (name.find('-') + 1), name.data() + name.size(), id);
    if (id != 0 && name == name_of_node(id)) nodes.insert(id);
  }
  return nodes;
}

// `Certificate` is X509, which is const since OpenSSL 4.
template <class Certificate>
bool is_signed_by(Certificate* certificate, X509* issuer) {
  ::ERR_set_mark();
  const bool fits = ::X509_verify(certificate, ::X509_get0_pubkey(issuer)) == 1;
  ::ERR_pop_to_mark();
  return fits;
}

/// Finds the trusted issuer of `certificate`. Of several authorities with one name and no key identifiers, OpenSSL
/// tries only the first; this takes the one whose key has signed.
template <class Certificate>
int find_issuer(X509** issuer, X509_STORE_CTX* search, Certificate* certificate) {
  const int found = ::X509_STORE_CTX_get1_issuer(issuer, search, certificate);
  if (found != 1) return found;
  STACK_OF(X509)* const namesakes = ::X509_STORE_CTX_get1_certs(search, ::X509_get_issuer_name(certificate));
  if (sk_X509_num(namesakes) > 1 && !is_signed_by(certificate, *issuer)) {
    for (int i = 0; i < sk_X509_num(namesakes); ++i) {
      X509* const each = sk_X509_value(namesakes, i);
      if (!is_signed_by(certificate, each) || ::X509_up_ref(each) != 1) continue;
      ::X509_free(*issuer);
      *issuer = each;
      break;
    }
  }
  sk_X509_pop_free(namesakes, ::X509_free);
  return found;
}

/// Verifies the context's own certificate as a peer with the same authorities would.
/// @param purpose  X509_PURPOSE_SSL_CLIENT or X509_PURPOSE_SSL_SERVER.
/// @return X509_V_OK or the reason to refuse it.
inline int verify_own(SSL_CTX* context, int purpose, unsigned long flags = 0) {
  STACK_OF(X509)* chain = nullptr;
  SSL_CTX_get0_chain_certs(context, static_cast<void*>(&chain));
  const std::unique_ptr<X509_STORE_CTX, void (*)(X509_STORE_CTX*)> check(::X509_STORE_CTX_new(),
                                                                         &::X509_STORE_CTX_free);
  if (!check || ::X509_STORE_CTX_init(check.get(), ::SSL_CTX_get_cert_store(context),
                                      ::SSL_CTX_get0_certificate(context), chain) != 1) {
    throw std::bad_alloc();
  }
  ::X509_STORE_CTX_set_purpose(check.get(), purpose);
  ::X509_STORE_CTX_set_flags(check.get(), flags);
  if (::X509_verify_cert(check.get()) == 1) return X509_V_OK;
  ::ERR_clear_error();
  const int reason = ::X509_STORE_CTX_get_error(check.get());
  return reason == X509_V_OK ? X509_V_ERR_UNSPECIFIED : reason;
}

/// Returns why the certificate of `renewed` cannot do what that of `in_use` was issued for; empty if it can.
inline std::string objection_to(SSL_CTX* renewed, SSL_CTX* in_use) {
  X509* const certificate = ::SSL_CTX_get0_certificate(renewed);
  if (::ASN1_TIME_cmp_time_t(::X509_get0_notBefore(certificate), std::time(nullptr)) > 0) return "it is not valid yet";
  if (::ASN1_TIME_cmp_time_t(::X509_get0_notAfter(certificate), std::time(nullptr)) <= 0) return "it has expired";

  const std::set<node_id> before = nodes_in(::SSL_CTX_get0_certificate(in_use));
  const std::set<node_id> after = nodes_in(certificate);
  if (!before.empty() && std::none_of(before.begin(), before.end(), [&](node_id id) { return after.contains(id); })) {
    return "it does not name " + name_of_node(*before.begin());
  }

  for (const int purpose : {X509_PURPOSE_SSL_CLIENT, X509_PURPOSE_SSL_SERVER}) {
    // Only a node must serve. And the peers may trust an authority that this program's own file lacks.
    if (purpose == X509_PURPOSE_SSL_SERVER && before.empty()) continue;
    if (verify_own(in_use, purpose, X509_V_FLAG_NO_CHECK_TIME) != X509_V_OK) continue;
    const int reason = verify_own(renewed, purpose);
    if (reason == X509_V_ERR_INVALID_PURPOSE) {
      return std::string("its extended key usage lacks ") +
             (purpose == X509_PURPOSE_SSL_SERVER ? "serverAuth" : "clientAuth");
    }
    if (reason != X509_V_OK) return std::string("peers would refuse it: ") + ::X509_verify_cert_error_string(reason);
  }
  return {};
}

}  // namespace detail
}  // namespace lockstep::tls
